local holder = redis.pcall("get", KEYS[1])
if holder ~= ARGV[1] then
  return false
end
return redis.call("del", KEYS[1])
