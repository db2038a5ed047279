-- The session of TestNeovim. Neovim exits with 1 if a check fails.
local timeout = 60000

local function set_lines(from, to, lines)
  vim.api.nvim_buf_set_lines(0, from, to, true, lines)
end

local function find_diagnostic(text)
  return vim.tbl_filter(function(d) return d.message:find(text, 1, true) end, vim.diagnostic.get(0))[1]
end

local function await(what, condition)
  assert(vim.wait(timeout, condition, 10), "expected " .. what .. ", got " .. vim.inspect(vim.diagnostic.get(0)))
end

local function await_diagnostic(text)
  await(text, function() return find_diagnostic(text) ~= nil end)
  return find_diagnostic(text)
end

local function ask(method)
  local params = vim.lsp.util.make_position_params(0, "utf-16")
  local _, response = next(assert(vim.lsp.buf_request_sync(0, "textDocument/" .. method, params, timeout)))
  return assert(response.result, vim.inspect(response))
end

local ok, problem = pcall(function()
  local query = "select '😀' as face, amo from orders"
  vim.fn.writefile({ "shop,amount", "A,1" }, "orders.csv")
  vim.fn.writefile({
    '@source("file://orders.csv")', "", '@step("sql")', '"""', query, '"""', "", '@sink("file://out.csv")', "", '@dlq("file://bad.jsonl")',
  }, "p.dsl")
  vim.cmd("edit p.dsl")
  local d = await_diagnostic("amo")
  assert(d.lnum == 4 and query:sub(d.col + 1, d.end_col) == "amo", vim.inspect(d))

  local buffer = vim.api.nvim_get_current_buf()
  vim.api.nvim_win_set_cursor(0, { 5, d.end_col })
  vim.lsp.util.apply_text_edits({ ask("completion").items[1].textEdit }, buffer, "utf-16")
  await("no diagnostics", function() return #vim.diagnostic.get(0) == 0 end)

  vim.api.nvim_win_set_cursor(0, { 5, d.col })
  local hover = ask("hover").contents.value
  assert(hover:find("amount  int64"), hover)

  vim.lsp.util.apply_text_edits(ask("formatting"), buffer, "utf-16")
  assert(vim.trim(vim.fn.getline(5)) == "SELECT '😀' AS face, amount", vim.fn.getline(5))

  -- Only a save connects to another system.
  set_lines(0, 1, { '@source("yard://a", name=orders)', "", '@discard("x", misspelt=1)' })
  await_diagnostic("misspelt")
  assert(not find_diagnostic("locked"), "the source was read before the save")
  vim.cmd("write")
  await_diagnostic("the yard is locked")
end)
if not ok then
  io.stderr:write(tostring(problem) .. "\n")
  vim.cmd("cquit")
end
vim.cmd("qall!")
