-- Connects Neovim to `runink lsp`. Copy this file to ~/.config/nvim/plugin/.
local client

local function attach(buffer)
  local config = { name = "runink", cmd = { "runink", "lsp" } }
  if vim.lsp.start then
    vim.lsp.start(config)
    return
  end
  client = client or vim.lsp.start_client(config) -- Neovim 0.7
  vim.lsp.buf_attach_client(buffer, client)
  vim.bo[buffer].omnifunc = "v:lua.vim.lsp.omnifunc"
end

vim.api.nvim_create_autocmd({ "BufReadPost", "BufNewFile" }, {
  pattern = { "*.dsl", "*.sql" }, -- Narrow the second pattern if you also edit SQL for other databases.
  callback = function(event)
    if event.file:match("%.dsl$") then
      vim.bo[event.buf].filetype = "cucumber" -- for Gherkin's highlighting and comments
    end
    attach(event.buf)
  end,
})
