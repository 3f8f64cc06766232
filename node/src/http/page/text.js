'use strict';
// Elements, numbers, names and tables.
// Everything that comes from the server is set as text. Nothing here makes HTML of it.
const $ = id => document.getElementById(id);
const el = (tag, name, ...children) => {
  const node = document.createElement(tag);
  if (name) node.className = name;
  node.append(...children.filter(child => child !== null && child !== undefined));
  return node;
};

// Numbers as people read them. redis.conf counts 1gb as 1024 * 1024 * 1024 bytes, and so does this page.
const digits = n => n >= 100 || n === Math.round(n) ? Math.round(n) : n >= 10 ? n.toFixed(1) : +n.toFixed(2);
const scaled = (n, by, units) => {
  let unit = 0;
  while (n >= by * 0.9995 && unit < units.length - 1) { n /= by; unit++; }
  return digits(n) + units[unit];
};
const count = n => scaled(n, 1000, ['', ' k', ' M', ' G']);
const bytes = n => scaled(n, 1024, [' B', ' KB', ' MB', ' GB', ' TB']);
const micros = n => n >= 1e6 ? digits(n / 1e6) + ' s' : n >= 1000 ? digits(n / 1000) + ' ms' : digits(n) + ' µs';
const millis = n => n ? micros(n * 1000) : '0 ms';
const seconds = n => n < 60 ? digits(n) + ' s' : n < 3600 ? digits(n / 60) + ' min'
  : n < 86400 ? digits(n / 3600) + ' h' : digits(n / 86400) + ' d';
const percent = n => digits(n) + ' %';
const clock = (s, hasSeconds = step === 1 || !step) => new Date(s * 1000).toLocaleTimeString([], hasSeconds
  ? { hour: '2-digit', minute: '2-digit', second: '2-digit' } : { hour: '2-digit', minute: '2-digit' });
const moment = ms => {
  const at = new Date(ms), today = new Date().toDateString() === at.toDateString();
  return (today ? '' : at.toLocaleDateString([], { day: 'numeric', month: 'short' }) + ' ') + at.toLocaleTimeString();
};

const sum = (all, value) => all.reduce((total, one) => total + value(one), 0);
const isKnown = value => value !== null && value !== undefined;
const plain = ranges => ranges.map(([a, b]) => a === b ? a : `${a}–${b}`).join(', ');
const size = ranges => sum(ranges, ([a, b]) => b - a + 1);
// A long name breaks behind its dots.
const breakable = name => el('span', '', ...name.split(/(?<=[a-z]\w*\.)/i).flatMap(part => [part, el('wbr')]));

// Puts names of hosts in place of addresses. An address may have belonged to several hosts, so the time counts.
// Other ports than a node's own get the name only if one host has that address.
function named(text, at_s = Infinity) {
  const names = [...cluster?.names || []].sort((a, b) => a.until - b.until);
  const latest = names.at(-1)?.until, host = place => place.slice(0, place.lastIndexOf(':'));
  return text.replace(/\[[\da-f:.]+\]:\d+|(?<![\w.:-])[\da-f:.]+:\d+(?!\w)/gi, word => {
    const address = word.replace(/[[\]]/g, ''), own = names.filter(one => one.address === address);
    // The server notes names once a second.
    const isCurrent = one => one.until >= Math.min(at_s, latest) - 2;
    if (own.length) return (own.find(isCurrent) || own.at(-1)).name;
    const hosts = new Set(names.filter(one => isCurrent(one) && host(one.address) === host(address)).map(one => host(one.name)));
    return hosts.size === 1 ? [...hosts][0] + address.slice(host(address).length) : word;
  });
}
const nodeOf = id => cluster?.nodes.find(one => one.id === id);
const addressOf = id => nodeOf(id)?.address || id || 'nobody';

// Columns whose name begins with # are numbers, those with @ are times, those with ~ are left out on narrow screens.
function table(columns, rows, none = 'Nothing yet.') {
  if (!rows.length) return el('p', 'soft', none);
  const names = columns.map(name => (name.includes('#') ? 'n ' : name.includes('@') ? 't ' : '') + (name.includes('~') ? 'wide' : ''));
  const titles = columns.map(name => name.replace(/[#@~]/g, ''));
  const row = (tag, cells) => el('tr', '', ...cells.map((cell, i) => {
    const made = el(tag, names[i], cell);
    made.dataset.name = titles[i];
    return made;
  }));
  return el('table', '', el('thead', '', row('th', titles)),
    el('tbody', '', ...rows.map(cells => row('td', cells))));
}
