'use strict';
// Resets groups whose real consumers stay online, and compares what they get with the preview.
const assert = require('assert');
const { spawn } = require('child_process');
const { createInterface } = require('readline');
const { SimpleConsumer } = require('rocketmq-client-nodejs');
const { check, sleep, until } = require('./check');
const { rmq, json, open, show, preview, confirm } = require('./support');

const { JVM, CP, ENDPOINTS, BROKER_KIND } = process.env;

/** Each function starts a member that adds the bodies to `got`, and returns a function that stops it. */
const CONSUMERS = {
  async java(topic, group, got) {
    const child = spawn('java', [...JVM.split(' '), '-cp', CP, 'interop.Member', topic, group], { stdio: ['pipe', 'pipe', 'inherit'] });
    createInterface(child.stdout).on('line', line => /^(old|new)-/.test(line) && got.push(line));
    return () => child.stdin.end();
  },
  async grpc(topic, consumerGroup, got) {
    const logger = { info() {}, warn() {}, debug() {}, error() {} };
    const consumer = new SimpleConsumer({
      endpoints: ENDPOINTS, namespace: '', logger, consumerGroup, subscriptions: new Map([[topic, '*']]), awaitDuration: 5000,
    });
    await consumer.startup();
    let isStopped = false;
    const receiving = (async () => {
      while (!isStopped) {
        for (const message of await consumer.receive(16, 30000)) {
          await consumer.ack(message);
          got.push(message.body.toString());
        }
      }
    })().catch(error => got.push(`failed: ${error.message}`));
    return async () => {
      isStopped = true;
      await receiving;
      await consumer.shutdown();
    };
  },
};

async function reset(page, base, kind) {
  const [topic, group, got] = [`web-${kind}`, `web-${kind}-group`, []];
  rmq('topic', 'create', topic, '--queues', '2', ...(BROKER_KIND === 'apache5' ? ['--type', 'normal'] : []));
  await until('the topic has a route', () => rmq('topic', 'list').includes(topic));
  rmq('offset', 'reset', group, topic, '--to', 'first', '--new', '--yes');
  rmq('produce', topic, 'old-%i', '--count', '4');
  await sleep(50);
  const time = `${Date.now()}`;
  rmq('produce', topic, 'new-%i', '--count', '6');

  const stop = await CONSUMERS[kind](topic, group, got);
  try {
    await until('all messages are consumed', () => got.length >= 10 && json('group', 'lag', group)[0].diffTotal === 0);
    got.length = 0;
    await show(page, `${base}/groups/${group}`);
    await preview(page, 'Reset offsets', { time, topic });
    assert.match(await page.locator('dialog').innerText(), /consume again: 6\./);
    assert.match(await confirm(page, group), /\nDone\n/);

    await until('the six messages come again', () => new Set(got.filter(body => body.startsWith('new-'))).size === 6);
    // Apache 4 takes only a time, and can repeat earlier messages.
    if (BROKER_KIND !== 'apache') assert.strictEqual(got.length, 6, got.join());
  } finally {
    await stop();
  }
}

async function members(browser, base) {
  const page = await open(browser);
  for (const kind of BROKER_KIND === 'apache' ? ['java'] : ['java', 'grpc']) {
    await check(`an online ${kind} consumer gets the messages that the preview of a reset has counted`, () => reset(page, base, kind));
  }
}

module.exports = { members };
