// What the applications in JavaScript have in common: see ../apps.py.
"use strict";
const readline = require("node:readline");

const LOOPS = 4;

/// Counts with `increment(key)` until the process ends, and reports for each line of its input. Errors for which `isExcused` holds are
/// only printed.
exports.count = (name, increment, isExcused = () => false) => {
  let seen;
  let last = performance.now();
  const take = () => {
    const taken = seen;
    seen = { replies: 0, errors: [], gap_ms: 0 };
    return taken;
  };
  take();
  const loop = async (number) => {
    const counts = new Map();
    for (let turn = 0; ; turn++) {
      const key = `${name}:${number}:${turn % 50}`;
      try {
        const count = Number(await increment(key));
        if (counts.has(key) && counts.get(key) !== count - 1) {
          seen.errors.push(`${key} is ${count} after ${counts.get(key)}`);
        }
        counts.set(key, count);
        const now = performance.now();
        seen.gap_ms = Math.max(seen.gap_ms, Math.round(now - last));
        seen.replies++;
        last = now;
      } catch (error) {
        counts.delete(key);
        if (isExcused(error)) console.error(`${name}: excused: ${error}`);
        else seen.errors.push(String(error));
        await new Promise((resolve) => setTimeout(resolve, 10));
      }
    }
  };
  for (let number = 0; number < LOOPS; number++) loop(number);
  const lines = readline.createInterface({ input: process.stdin });
  lines.on("line", () => console.log(JSON.stringify(take())));
  lines.on("close", () => process.exit(0));
  // What no call reports is an error as well.
  return (error) => seen.errors.push(`event: ${error}`);
};
