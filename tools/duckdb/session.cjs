// Runs SQL in one DuckDB instance: node session.cjs THREADS
// Each input line is a JSON object with statements. Each output line is the result for one input line.
const { DuckDBInstance } = require("@duckdb/node-api");
const readline = require("node:readline");

/**
 * @param {import("@duckdb/node-api").DuckDBConnection} db
 * @param {{sql: string, timeout: number}} request the timeout is in milliseconds, or 0 for none
 * @returns {Promise<{rows: (string | null)[][], wall: number, cpu: number} | {error: string}>} times are in nanoseconds
 */
async function runQuery(db, { sql, timeout }) {
  const timer = timeout > 0 ? setTimeout(() => db.interrupt(), timeout) : undefined;
  const [start, before] = [process.hrtime.bigint(), process.cpuUsage()];
  try {
    const result = await db.runAndReadAll(sql);
    const [wall, used] = [Number(process.hrtime.bigint() - start), process.cpuUsage(before)];
    const rows = result.getRows().map((row) => row.map((value) => (value === null ? null : String(value))));
    return { rows, wall, cpu: (used.user + used.system) * 1000 };
  } catch (e) {
    return { error: String(e) };
  } finally {
    clearTimeout(timer);
  }
}

/** @param {string} threads */
async function main(threads) {
  const instance = await DuckDBInstance.create(":memory:", { threads, autoinstall_known_extensions: "false" });
  const db = await instance.connect();
  for await (const line of readline.createInterface({ input: process.stdin })) {
    console.log(JSON.stringify(await runQuery(db, JSON.parse(line))));
  }
}

main(process.argv[2]).catch((e) => {
  console.error(String(e));
  process.exit(1);
});
