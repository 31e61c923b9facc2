-- wrk script of transactions.py. Each thread has one connection and one row, and repeats a transaction of five requests.
local threads, step, path = {}, 0, nil
local SQL = {"SELECT n FROM t WHERE id=?", "UPDATE t SET n=n+1 WHERE id=?", "SELECT n FROM t WHERE id=?"}
commits, errors = 0, 0

function setup(thread)
    thread:set("row", #threads)
    table.insert(threads, thread)
end

function request()
    if step == 0 then
        return wrk.format("POST", "/db/transaction", nil, "")
    elseif step > #SQL then
        return wrk.format("POST", path .. "/commit", nil, "")
    end
    return wrk.format("POST", path, nil, string.format('[["%s", %d]]', SQL[step], row))
end

function response(status, headers, body)
    if status ~= 200 or body:find('"error"', 1, true) then
        errors, step = errors + 1, 0
    elseif step > #SQL then
        commits, step = commits + 1, 0
    else
        path = step == 0 and "/db/transaction/" .. body:match('"transaction":"(.-)"') or path
        step = step + 1
    end
end

function done(summary)
    for _, thread in ipairs(threads) do
        commits, errors = commits + thread:get("commits"), errors + thread:get("errors")
    end
    print("result", commits, summary.duration, errors)
end
