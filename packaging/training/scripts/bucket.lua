-- A token bucket. KEYS: its hash, and a log of grants. ARGV: capacity, tokens a second.
local time = redis.call("TIME")
local now = tonumber(time[1]) + tonumber(time[2]) / 1000000
local capacity, rate = tonumber(ARGV[1]), tonumber(ARGV[2])
local state = redis.call("HMGET", KEYS[1], "tokens", "at")
local tokens = math.min(capacity, (tonumber(state[1]) or capacity) + (now - (tonumber(state[2]) or now)) * rate)
if tokens < 1 then
  return { 0, tostring((1 - tokens) / rate) }
end
redis.call("HSET", KEYS[1], "tokens", tokens - 1, "at", now)
redis.call("PEXPIRE", KEYS[1], math.ceil(capacity / rate * 1000))
redis.call("LPUSH", KEYS[2], struct.pack(">dI4", now, math.floor(tokens)))
redis.call("LTRIM", KEYS[2], 0, 9)
return { 1, select(2, struct.unpack(">dI4", redis.call("LINDEX", KEYS[2], 0))) }
