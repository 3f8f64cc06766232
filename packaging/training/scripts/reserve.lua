-- Takes the next job. KEYS: ready list, schedule, list of running jobs. ARGV: prefix of the jobs' keys, token, time.
local call = redis.call

local function release_due(schedule, ready, now)
  local due = call("ZRANGEBYSCORE", schedule, 0, (now + 1e6) * 4096, "LIMIT", 0, 100)
  if #due > 0 then
    call("ZREM", schedule, unpack(due))
    for _, id in ipairs(due) do
      call("LPUSH", ready, id)
      call("HSET", ARGV[1] .. "job:" .. id, "delay", 0)
    end
  end
end

local settings = call("HMGET", ARGV[1] .. "settings", "paused", "concurrency", "rate")
if settings[1] or settings[2] and call("LLEN", KEYS[3]) >= tonumber(settings[2]) then
  return { 0 }
end
release_due(KEYS[2], KEYS[1], tonumber(ARGV[3]))
local id = call("RPOPLPUSH", KEYS[1], KEYS[3])
if not id then
  return { 0, call("PTTL", ARGV[1] .. "rate") }
end
local key = ARGV[1] .. "job:" .. id
call("SET", key .. ":owner", ARGV[2], "PX", 30000)
call("HINCRBY", key, "started", 1)
return { call("HGETALL", key), id }
