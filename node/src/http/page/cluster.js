// The head of the page, and the tables of nodes, regions, change feeds and events.
const two = (first, second) => el('span', '', first, second ? el('small', '', second) : null);
const marked = (level, text) => el('span', level && 'is-' + level, text);

function head() {
  const [one] = cluster.nodes, region = stateOf(cluster.me)?.region;
  const versions = [...new Set(cluster.nodes.map(one => one.version || 'unknown'))].sort();
  $('state').textContent = [
    region && 'region ' + region.name,
    cluster.nodes.length > 1 ? `${cluster.nodes.length} nodes, seen from ${addressOf(cluster.me)}` : one.address,
    (versions.length > 1 ? 'versions ' : 'version ') + versions.join(', '),
  ].filter(Boolean).join(' · ');
}

function choices() {
  const options = cluster.nodes.map(one => Object.assign(el('option', '', one.address), { value: one.id }));
  $('node').replaceChildren($('node').options[0], ...options);
  $('node').value = node;
  $('node').hidden = cluster.nodes.length < 2;
}

function events() {
  $('events-part').hidden = cluster.mode !== 'cluster';
  // That a host has another address is told by the addresses.
  const both = (address, at_s) => named(address, at_s) === address ? address : `${named(address, at_s)} (${address})`;
  const text = (at_s, line) => line.includes(' is reached at ') ? line.replace(/^\S+/, old => both(old, at_s)) : named(line, at_s);
  $('events').replaceChildren(table(['@Time', 'Event'], [...cluster.history || []].reverse().slice(0, 12)
    .map(([at, line]) => [moment(at), breakable(text(at / 1000, line))])));
}

// Each primary is followed by its replicas.
function nodes() {
  const owners = slotOwners(), shardOf = one => owners.findIndex(owner => owner.id === (one.primary || one.id));
  const place = one => 2 * (shardOf(one) < 0 ? owners.length : shardOf(one)) + !!one.primary;
  const all = [...cluster.nodes].sort((a, b) => place(a) - place(b)), focused = document.activeElement?.dataset.id;
  const hasBackup = all.some(one => (stateOf(one.id)?.backup ?? 'off') !== 'off');
  const heads = ['Node', 'Role', '#Commands/s', '#Keys', '#Memory', '#CPU', '#Disk free', 'RDB', 'AOF', 'Version', ...hasBackup ? ['Backup'] : []];
  const made = table(heads, all.map(one => nodeCells(one).slice(0, heads.length)));
  all.forEach((one, i) => {
    const owner = owners[shardOf(one)];
    if (owner) made.tBodies[0].rows[i].style.setProperty('--shard', trouble(owner)?.kind === 'lost' ? 'var(--bad)' : shardColor(shardOf(one)));
  });
  $('nodes').replaceChildren(made);
  if (focused) document.querySelector(`[data-id="${CSS.escape(focused)}"]`)?.focus({ preventScroll: true });
}

function nodeCells(one) {
  const { error, numbers, state } = latest[one.id] || {};
  const health = one.health === 'failed' ? 'bad' : one.health === 'online' && !error ? 'good' : 'warn';
  const button = el('button', '', el('i', 'dot ' + health), breakable(one.address));
  button.dataset.id = one.id;
  button.setAttribute('aria-pressed', node === one.id);
  button.onclick = () => choose(node === one.id ? '' : one.id, step);
  // A dash stands for what an older node does not tell. A node that does not answer has empty cells.
  const cell = (value, write) => isKnown(value) ? write(value) : error ? '' : '–';
  const file = (word, detail) => two(marked(word === 'failed' && 'bad', word), word !== 'off' && detail);
  return [
    two(button, one.zone && 'zone ' + one.zone),
    role(one, error),
    cell(numbers?.reads, reads => count(reads + numbers.writes)),
    cell(numbers?.keys, count),
    cell(numbers?.memory, used => two(bytes(used), numbers.memory_max && 'of ' + bytes(numbers.memory_max))),
    cell(numbers?.cpu_us, us => percent(us / 1e4)),
    cell(state?.disk_free_bytes, free => two(bytes(free), 'of ' + bytes(state.disk_bytes))),
    cell(state?.rdb, word => file(word, isKnown(state.rdb_age_s) ? `saved ${seconds(state.rdb_age_s)} ago` : 'not saved since the start')),
    cell(state?.aof, word => file(word, bytes(state.aof_bytes))),
    one.version ? two(one.version, one.commit) : 'unknown',
    cell(state?.backup, word => two(marked(['failing', 'foreign'].includes(word) && 'bad', word),
      isKnown(state.backup_age_ms) && `newest moment ${seconds(state.backup_age_ms / 1000)} ago`)),
  ];
}

function role(one, error) {
  const name = one.primary ? 'Replica' : 'Primary';
  const detail = cluster.mode !== 'cluster' ? one.primary && 'of ' + one.primary
    : one.primary ? !nodeOf(one.primary)?.slots.length && 'of ' + addressOf(one.primary) : `${size(one.slots)} slots`;
  if (one.health === 'failed') return two(marked('bad', name + ', failed'), detail);
  if (error || one.health !== 'online') return two(marked('warn', name + ', no answer'), detail);
  return two(isOrphan(one) ? marked('bad', 'Replica, no primary') : name, detail);
}

// The links of all primaries to each other region: the worst state, the greatest times and the sums of bytes.
function regionLinks() {
  const order = ['online', 'filling', 'paused', 'clock', 'unreachable', 'stopped'], links = new Map();
  for (const one of Object.values(latest).flatMap(({ state }) => state?.region?.others || [])) {
    if (one.state === 'replica') continue;
    const known = links.get(one.name), link = { ...!known || order.indexOf(one.state) > order.indexOf(known.state) ? one : known };
    for (const field of known ? ['lag_ms', 'missing_ms', 'rtt_ms'] : []) link[field] = Math.max(known[field], one[field]);
    for (const field of known ? ['sent_bytes', 'received_bytes'] : []) link[field] = known[field] + one[field];
    links.set(one.name, link);
  }
  return [...links.values()].sort((a, b) => a.name.localeCompare(b.name));
}

function regions() {
  const own = stateOf(cluster.me)?.region;
  $('regions-part').hidden = !own;
  if (!own) return;
  const links = regionLinks();
  const state = (word, why) => two(marked(word !== 'online' && 'warn', word), why);
  const rows = own.others.map(({ name, address }) => {
    const link = links.find(one => one.name === name);
    return !link ? [two(name, address), 'not known here'] : [two(name, link.address), state(link.state, link.last_error), millis(link.lag_ms),
      link.missing_ms ? marked('warn', millis(link.missing_ms)) : '–', link.state === 'online' ? link.rtt_ms ? millis(link.rtt_ms) : '< 1 ms' : '–',
      bytes(link.sent_bytes), bytes(link.received_bytes)];
  });
  const columns = ['Region', 'State', '#Behind this one by', '#Its changes missing for', '#Round trip', '#Sent', '#Received'];
  const whole = cells => columns.map((_, i) => cells[i] ?? '');
  $('regions').replaceChildren(table(columns, [[two(own.name, 'this region'), state(own.state)], ...rows].map(whole)));
  const untold = slotOwners().filter(one => !stateOf(one.id)).map(one => one.address);
  if (untold.length) $('regions').append(el('p', 'soft', `Without the links of ${untold.join(', ')}.`));
}

// Each feed over all primaries: the worst state with its error, the greatest lag, the latest loss, and the sums.
// Replicas repeat the waiting bytes of their primary. Outside a cluster the only node counts, whatever its role.
function joinedFeeds() {
  const order = ['other-region', 'ok', 'removed', 'failing'], groups = new Map();
  const counted = cluster.nodes.filter(one => cluster.mode !== 'cluster' || !one.primary);
  for (const feed of counted.flatMap(one => stateOf(one.id)?.feeds || [])) {
    const key = `${feed.db} ${feed.stream}`;
    groups.set(key, [...groups.get(key) || [], feed]);
  }
  return [...groups.values()].map(all => ({
    ...all.reduce((worst, one) => order.indexOf(one.state) > order.indexOf(worst.state) ? one : worst),
    ...Object.fromEntries(['waiting_bytes', 'added', 'lost', 'gaps', 'trimmed'].map(field => [field, sum(all, one => one[field])])),
    lag_ms: Math.max(...all.map(one => one.lag_ms)),
    loss_age_ms: Math.min(...all.map(one => one.loss_age_ms ?? Infinity)),
  })).sort((a, b) => a.stream.localeCompare(b.stream) || a.db - b.db);
}

function feeds() {
  const all = joinedFeeds();
  $('feeds-part').hidden = !all.length;
  $('feeds').replaceChildren(table(['Stream', 'State', '#Behind by', '#Waiting', '#Added', '#Dropped', '#Gaps', '#Trimmed unread'], all.map(feedCells)));
  const untold = slotOwners().filter(one => !stateOf(one.id)?.feeds).map(one => one.address);
  if (untold.length) $('feeds').append(el('p', 'soft', `Without the numbers of ${untold.join(', ')}.`));
}

function feedCells(feed) {
  const isFailing = feed.state === 'failing';
  return [
    two(feed.stream, feed.db && 'database ' + feed.db),
    two(marked(isFailing && 'bad', feed.state), isFailing && named(feed.last_error)),
    marked(isBehind(feed) && 'warn', millis(feed.lag_ms)),
    bytes(feed.waiting_bytes),
    count(feed.added),
    ...[feed.lost, feed.gaps, feed.trimmed].map(n => marked(n && hasRecentLoss(feed) && 'warn', count(n))),
  ];
}
