#!lua name=training
redis.register_function("vote", function(keys, args)
  if redis.call("SADD", keys[1], args[1]) == 0 then
    return 0
  end
  return redis.call("ZINCRBY", keys[2], 1, args[2])
end)
redis.register_function({
  function_name = "ranking",
  flags = { "no-writes" },
  callback = function(keys)
    return redis.call("ZREVRANGE", keys[1], 0, 29, "WITHSCORES")
  end,
})
