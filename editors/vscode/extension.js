// Connects VS Code to `runink lsp`.
const vscode = require("vscode");
const { LanguageClient } = require("vscode-languageclient/node");

/** @type {LanguageClient | undefined} */
let client;

/** @returns {Promise<void>} */
async function activate() {
  const settings = vscode.workspace.getConfiguration("runink");
  const server = { command: settings.get("path", "runink"), args: ["lsp"] };
  const documentSelector = [
    { scheme: "file", language: "runink" },
    { scheme: "file", language: "sql", pattern: settings.get("sqlFiles", "**/*.sql") },
  ];
  client = new LanguageClient("runink", "Runink", server, { documentSelector });
  await client.start();
}

/** @returns {Promise<void>} */
async function deactivate() {
  await client?.stop();
}

module.exports = { activate, deactivate };
