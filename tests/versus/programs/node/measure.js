// The protocol of applications.py, for Node.js. A client is an async loop. All share the connections of the library.
const { createInterface } = require("readline");
const libraries = require("./libraries.js");

async function main(library, port, clients, total) {
  const { unit, verify } = await libraries[library](`redis://127.0.0.1:${port}`, clients, total);
  const latencies = new Array(total).fill(0);
  async function client(first, end) {
    for (let number = first; number < end; number += clients) {
      const begun = performance.now();
      await unit(number);
      latencies[number] = Math.round((performance.now() - begun) * 1000);
    }
  }
  for await (const line of createInterface(process.stdin)) {
    const [first, end] = line.split(" ").map(Number);
    await Promise.all(Array.from({ length: clients }, (_, at) => client(first + at, end)));
    console.log(latencies.slice(first, end).join(" "));
  }
  await verify();
  process.exit(0);
}

main(process.argv[2], ...process.argv.slice(3).map(Number));
