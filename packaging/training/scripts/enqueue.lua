-- Adds a job. KEYS: counter, ready list, schedule, events. ARGV: prefix of the jobs' keys, data, options as JSON, time.
local call = redis.call
local options = cjson.decode(ARGV[3])
local id = call("INCR", KEYS[1]) .. ""
local key = ARGV[1] .. "job:" .. id

local function announce(stream, event, ...)
  local limit = call("HGET", ARGV[1] .. "settings", "events") or 1000
  call("XADD", stream, "MAXLEN", "~", limit, "*", "event", event, "id", id, ...)
end

if call("EXISTS", key) == 1 then
  call("DEL", key)
end
local stored = cmsgpack.unpack(cmsgpack.pack({ options.name, options.tries, { backoff = options.backoff, tags = options.tags } }))
call("HMSET", key, "name", stored[1], "data", ARGV[2], "options", cjson.encode(stored[3]), "tries", stored[2], "added", ARGV[4])
announce(KEYS[4], "added", "name", stored[1])
if tonumber(options.delay) > 0 then
  call("ZADD", KEYS[3], tonumber(ARGV[4]) * 4096 + bit.band(tonumber(id), 0xfff), id)
else
  call("LPUSH", KEYS[2], id)
  announce(KEYS[4], "ready")
end
return id
