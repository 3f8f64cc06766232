// The calls of node-redis for time series. It prints what they return, which ../series_clients.py compares.
"use strict";
const { createClient } = require("redis");

(async () => {
  const [port, RESP] = process.argv.slice(2).map(Number);
  const client = await createClient({ url: `redis://127.0.0.1:${port}`, RESP }).connect();
  const { ts } = client;
  const AGGREGATION = { type: "AVG", timeBucket: 10 };
  const groups = { label: "room", REDUCE: "MAX" };
  const results = [
    await client.flushAll(),
    await ts.create("a", { RETENTION: 9000, DUPLICATE_POLICY: "LAST", LABELS: { room: "hall" }, IGNORE: { maxTimeDiff: 2, maxValDiff: 1 } }),
    await ts.create("{a}b", { ENCODING: "UNCOMPRESSED", CHUNK_SIZE: 128 }),
    await ts.alter("{a}b", { LABELS: { room: "hall" } }),
    await ts.createRule("a", "{a}b", "SUM", 10),
    await ts.add("a", 1, 0.25),
    await ts.mAdd([2, 7, 15, 31].map((timestamp) => ({ key: "a", timestamp, value: timestamp / 4 }))),
    await ts.incrBy("a", 3, { TIMESTAMP: 40 }),
    await ts.decrBy("a", 1, { TIMESTAMP: 45 }),
    await ts.get("{a}b", { LATEST: true }),
    await ts.range("a", "-", "+", { AGGREGATION: { ...AGGREGATION, EMPTY: true } }),
    await ts.revRange("a", 0, 40, { COUNT: 2, FILTER_BY_VALUE: { min: 0, max: 9 } }),
    await ts.mGet("room=hall"),
    await ts.mGetWithLabels("room=hall"),
    await ts.mGetSelectedLabels("room=hall", ["room", "none"]),
    await ts.mRange("-", "+", "room=hall", { AGGREGATION }),
    await ts.mRevRangeWithLabels("-", "+", "room=hall"),
    await ts.mRangeGroupBy("-", "+", "room=hall", groups),
    await ts.mRangeWithLabelsGroupBy("-", "+", "room=hall", groups),
    await ts.queryIndex("room=hall"),
    { ...(await ts.info("a")), memoryUsage: 0 },
    await ts.deleteRule("a", "{a}b"),
    await ts.del("a", 0, 10),
  ];
  results.forEach((result) => console.log(JSON.stringify(result)));
  await client.close();
})();
