'use strict';
// Uses "rmq console" in Chromium. Prints one "ok" or "not ok" line for each assertion. RMQ is the program, and
// NAMESRV_ADDR the cluster. With SCREENSHOTS, the pages are saved in that folder.
const { chromium } = require('playwright-core');
const { changing } = require('./changing');
const { check, until, exitCode } = require('./check');
const { clusters } = require('./clusters');
const { members } = require('./members');
const { mishaps } = require('./mishaps');
const { pages } = require('./pages');
const { reading } = require('./reading');
const { HOSTILE, rmq, json, start, startConsole, stopAll } = require('./support');
const { tasks } = require('./tasks');

/** Creates the topics, messages and groups that the pages show. Returns the id of a hostile message. */
async function fill() {
  for (const [topic, queues] of [['web-topic', 1], ['web-orders', 2], ['%DLQ%web-tired', 1], ['%RETRY%web-tired', 1]]) {
    rmq('topic', 'create', topic, '--queues', `${queues}`);
    await until(`${topic} has a route`, () => rmq('topic', 'list').includes(topic));
  }
  const [{ msgId }] = json('produce', 'web-topic', HOSTILE, '--tag', 'web', '--key', 'web-key');
  rmq('produce', 'web-topic', HOSTILE, '--delay-level', '18');
  rmq('produce', 'web-topic', JSON.stringify({ [HOSTILE]: HOSTILE }), '--key', `"'><b>`, '--tag', `'><i>`, '--property', `<b>=${HOSTILE}`, '--count', '30');
  rmq('produce', 'web-orders', '{"id":4711}', '--queue', '0', '--tag', 'paid', '--key', 'order-4711', '--property', 'serial=4711');
  rmq('produce', 'web-orders', '{"id":%i}', '--queue', '0', '--key', 'first-%i', '--count', '29');
  rmq('produce', 'web-orders', '{"id":%i}', '--queue', '1', '--key', 'second-%i', '--count', '30');
  rmq('produce', '%DLQ%web-tired', '{"id":%i,"customer":"Bo"}', '--count', '15');
  rmq('produce', '%DLQ%web-tired', '{"id":%i,"customer":"Ada"}', '--count', '3');
  rmq('consume', 'web-topic', '--group', 'web-idle', '--from', 'first', '--count', '3');
  rmq('consume', 'web-orders', '--group', 'web-billing', '--from', 'first', '--count', '60');
  await start(/<script>/, 'consume', 'web-topic', '--group', 'web-group', '--from', 'first');
  return msgId;
}

async function main() {
  const id = await fill();
  const base = await startConsole();
  const browser = await chromium.launch({
    executablePath: process.env.BROWSER ?? '/usr/bin/chromium',
    args: ['--disable-quic', '--no-first-run', '--disable-background-networking', '--disable-component-update', '--disable-sync'],
  });
  for (const part of [pages, reading, tasks, changing, members, mishaps, clusters]) {
    await part(browser, base, id);
    await Promise.all(browser.contexts().map(context => context.close()));
  }
  await browser.close();
}

main().catch(e => check('the rest of the suite', () => { throw e; })).finally(() => {
  stopAll();
  process.exitCode = exitCode();
  setTimeout(() => process.exit(), 2000).unref();
});
