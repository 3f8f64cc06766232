// Keyv saves, reads and deletes many keys at once. It tells of errors by events, and does not throw.
// usage: keyv.js URL VALUES     VALUES is a JSON object. Prints what it has read, and the errors, as JSON.
const { Keyv } = require("keyv");
const KeyvRedis = require("@keyv/redis").default;

async function main(url, values) {
  const errors = [];
  const keys = Object.keys(values);
  const keyv = new Keyv(new KeyvRedis(url));
  keyv.on("error", (error) => errors.push(String(error)));
  await keyv.setMany(keys.map((key) => ({ key, value: values[key] })));
  const saved = await keyv.getMany(keys);
  await keyv.deleteMany(keys);
  console.log(JSON.stringify({ errors, saved, deleted: await keyv.getMany(keys) }));
  await keyv.disconnect();
}

main(process.argv[2], JSON.parse(process.argv[3]));
