-- Ends the oldest running job. KEYS: list of running jobs, finished jobs, events. ARGV: prefix of the jobs' keys, result, time.
local call = redis.call
local id = call("LINDEX", KEYS[1], -1)
if not id then
  return redis.status_reply("NONE")
end
local key = string.format("%sjob:%s", ARGV[1], id)
local fields, job = call("HGETALL", key), {}
for at = 1, #fields, 2 do
  job[fields[at]] = fields[at + 1]
end
local options, names = cjson.decode(job.options), {}
for name, value in pairs(options) do
  table.insert(names, type(value) == "table" and name or name .. "=" .. tostring(value))
end
table.sort(names)
if call("GET", key .. ":owner") then
  call("DEL", key .. ":owner")
  call("SREM", ARGV[1] .. "stalled", id)
end
call("LREM", KEYS[1], -1, id)
call("HSET", key, "result", ARGV[2], "finished", ARGV[3], "summary", table.concat(names, ","))
call("ZADD", KEYS[2], ARGV[3], id)
call("XADD", KEYS[3], "*", "event", "completed", "id", id, "kind", string.sub(string.match(job.name, "^%a+"), 1, 4):upper())
if call("ZCARD", KEYS[2]) > 20 and call("SCARD", key .. ":children") == 0 then
  call("ZREMRANGEBYRANK", KEYS[2], 0, 0)
end
return math.max(0, tonumber(ARGV[3]) - tonumber(job.added))
