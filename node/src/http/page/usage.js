// Hot, big and cold keys, slow commands, and time by command.
// Replies of all nodes, each with its node. If none has answered, the first error is thrown.
function parts(answers) {
  const all = Object.entries(answers), good = all.filter(([, reply]) => !reply.error);
  if (!good.length && all.length) throw new Error(all[0][1].error);
  return good;
}
const keyName = one => one.key === null ? el('span', 'soft', `a key of slot ${one.slot}`)
  : el('code', '', (one.db ? `db${one.db} ` : '') + one.key);

async function showKeys(isWanted) {
  const answers = parts(await get('keys' + ofNode()));
  if (!isWanted()) return;
  const hot = new Map();
  for (const one of answers.flatMap(([, reply]) => reply.hot)) {
    const id = one.db + ' ' + (one.key ?? one.slot), known = hot.get(id);
    if (known) {
      known.calls_per_s += one.calls_per_s;
      known.bytes_per_s += one.bytes_per_s;
      known.time_percent = Math.max(known.time_percent, one.time_percent);
    } else hot.set(id, one);
  }
  const most = (all, by) => all.sort((a, b) => b[by] - a[by]);
  $('hot').replaceChildren(table(['Key', '~Type', '#Commands/s', '#Share of command time', '#~Traffic/s'],
    most([...hot.values()], 'calls_per_s').slice(0, 12).map(one =>
      [keyName(one), one.type, count(one.calls_per_s), percent(one.time_percent), bytes(one.bytes_per_s)]),
    'No key stands out.'));
  const prefixes = new Map();
  for (const one of answers.flatMap(([, reply]) => reply.prefixes)) {
    prefixes.set(one.prefix, (prefixes.get(one.prefix) || 0) + one.calls_per_s);
  }
  const begins = [...prefixes].sort(([, a], [, b]) => b - a).slice(0, 5).map(([name, calls]) => `${name} ${count(calls)}/s`);
  if (begins.length) $('hot').append(el('h3', '', 'By the beginning of the name'), el('code', '', begins.join(', ')));
  const sums = new Map();
  for (const { slot, calls_per_s } of answers.flatMap(([, reply]) => reply.slots)) sums.set(slot, (sums.get(slot) || 0) + calls_per_s);
  hotSlots = most([...sums].map(([slot, calls_per_s]) => ({ slot, calls_per_s })), 'calls_per_s').slice(0, 12);
  hotSlots = hotSlots.filter(one => one.calls_per_s > hotSlots[0].calls_per_s / 20);
  slots();

  // Replicas have the same keys as their primary.
  const owners = answers.filter(([id]) => node || !cluster?.nodes.find(one => one.id === id)?.primary).map(([, reply]) => reply);
  const types = new Map();
  for (const one of owners.flatMap(reply => reply.big)) {
    types.set(one.type, [...types.get(one.type) || [], ...one.keys.map(key => ({ ...key, type: one.type }))]);
  }
  const big = most([...types.values()].flatMap(all => most(all, 'bytes').slice(0, 4)), 'bytes');
  const ranges = new Map();
  const isIdle = owners.some(reply => reply.by_idle.length);
  for (const [start, keys, size] of owners.flatMap(reply => isIdle ? reply.by_idle : reply.by_frequency)) {
    const sum = ranges.get(start) || [0, 0];
    ranges.set(start, [sum[0] + keys, sum[1] + size]);
  }
  const all = [...ranges.values()].reduce((sum, [, size]) => sum + size, 0);
  const walked = Math.min(...owners.map(reply => reply.walk_percent));
  const second = Math.min(...[...ranges.keys()].filter(start => start));
  const ages = all ? table([isIdle ? 'Not used for' : 'Counter of at least', '#Keys', '#Size', '#Share of memory'],
    [...ranges].filter(([, [keys]]) => keys).sort(([a], [b]) => a - b).map(([start, [keys, size]]) =>
      [!isIdle ? start : start ? seconds(start) + ' or more' : 'less than ' + seconds(second), count(keys), bytes(size), percent(100 * size / all)])) : null;
  $('big').replaceChildren(el('div', '', table(['Key', '~Type', '#Size', '#Elements', '#~Unused for'], big.slice(0, 12).map(one =>
    [keyName(one), one.type, bytes(one.bytes), count(one.elements), one.idle_s === null ? '–' : seconds(one.idle_s)]),
    'No keys were looked at yet.')), el('div', '', ages,
    el('p', 'soft', walked < 100 ? `The first walk through all keys is at ${percent(walked)}.`
      : `Found ${seconds(Math.max(...owners.map(reply => reply.age_s || 0)))} ago by a walk through all keys.`)));
}

// A router names its connections `router:NODE:CLIENT`.
function clientName(one) {
  const router = nodeOf(/^router:(\w+):/.exec(one.name)?.[1]);
  return breakable(router ? 'router of ' + router.address : one.name || named(one.client, one.at));
}

async function showSlow(isWanted) {
  const answers = parts(await get('slow' + ofNode()));
  if (!isWanted()) return;
  const all = answers.flatMap(([id, entries]) => entries.map(entry => ({ ...entry, id }))).sort((a, b) => (a.kind < b.kind) - (a.kind > b.kind) || (b.usec ?? b.bytes) - (a.usec ?? a.bytes));
  const word = arg => /^[^\s"\\]+$/.test(arg) ? arg : JSON.stringify(arg);
  // Of equal commands the worst is shown, with their number.
  const groups = new Map();
  for (const one of all) {
    const key = JSON.stringify([one.kind, one.args]);
    groups.set(key, { ...groups.get(key) || one, times: (groups.get(key)?.times || 0) + 1 });
  }
  $('slow').replaceChildren(table(['#Took', '#Times', 'Command', '@Time', 'Client'], [...groups.values()].slice(0, 12).map(one => [
    one.kind === 'slow' ? micros(one.usec) : bytes(one.bytes), count(one.times), el('code', '', one.args.map(word).join(' ').slice(0, 300)),
    moment(one.at * 1000), clientName(one)]), 'No command was slow or large.'));
}

let used = new Set();
async function showCommands(isWanted) {
  const answers = parts(await get('commands' + ofNode()));
  if (!isWanted()) return;
  const sums = new Map();
  for (const [name, one] of answers.flatMap(([, reply]) => Object.entries(reply))) {
    const sum = sums.get(name) || { name, calls: 0, usec: 0, p99_usec: 0, failed: 0 };
    for (const field of ['calls', 'usec', 'failed']) sum[field] += one[field];
    sum.p99_usec = Math.max(sum.p99_usec, one.p99_usec);
    sums.set(name, sum);
  }
  used = new Set(sums.keys());
  const all = [...sums.values()].sort((a, b) => b.usec - a.usec), time = all.reduce((sum, one) => sum + one.usec, 0) || 1;
  $('commands').replaceChildren(table(['Command', '#Share of time', '#Calls', '#~Mean', '#99 %', '#~Failed'], all.slice(0, 12).map(one => [
    el('code', '', one.name.replace('|', ' ')), percent(100 * one.usec / time), count(one.calls),
    micros(one.usec / one.calls), micros(one.p99_usec), count(one.failed)])));
}
$('unused').ontoggle = async () => {
  if (!$('unused').open) return;
  const text = await get('unused').then(all => all.filter(name => !used.has(name)).sort().join(', ').replaceAll('|', ' '), error => error.message);
  $('unused').lastElementChild.textContent = text;
};
