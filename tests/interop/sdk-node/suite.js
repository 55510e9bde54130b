'use strict';
// Apache's Node.js SDK against the gRPC address ENDPOINTS. Prints one "ok" or "not ok" line for each assertion.
// Topics and groups are created with remoting requests to the brokers in MASTERS.
const assert = require('assert');
const net = require('net');
const { Producer, SimpleConsumer, PushConsumer, FilterExpression, ConsumeResult } = require('rocketmq-client-nodejs');
const { FilterType, TransactionResolution } = require('rocketmq-client-nodejs/proto/apache/rocketmq/v2/definition_pb');
const { PATIENCE_MILLIS, check, sleep, until, exitCode } = require('./check');

const { MASTERS, ENDPOINTS } = process.env;
const run = (Date.now() & 0xffffff).toString(36);
const logger = { info() {}, warn() {}, debug() {}, error: (...args) => console.error(...args) };
const client = { endpoints: ENDPOINTS, namespace: '', logger };

// ---- administration ----

/** Sends one remoting request on a connection of its own. Returns the body as text and the ext fields. */
function remoting(address, code, extFields, body = '') {
  const header = JSON.stringify({ code, language: 'JAVA', version: 407, opaque: 1, flag: 0, extFields });
  const lengths = Buffer.alloc(8);
  lengths.writeUInt32BE(4 + Buffer.byteLength(header) + Buffer.byteLength(body), 0);
  lengths.writeUInt32BE(Buffer.byteLength(header), 4);
  const at = address.lastIndexOf(':');
  return new Promise((resolve, reject) => {
    let answer = Buffer.alloc(0);
    const socket = net.connect(Number(address.slice(at + 1)), address.slice(0, at));
    socket.setTimeout(10000, () => socket.destroy(new Error(`no answer to request ${code}`)));
    socket.on('error', reject);
    socket.on('close', () => reject(new Error(`connection closed before the answer to request ${code}`)));
    socket.on('data', data => {
      answer = Buffer.concat([answer, data]);
      if (answer.length < 8 || answer.length < 4 + answer.readUInt32BE(0)) return;
      const end = 8 + (answer.readUInt32BE(4) & 0xffffff);
      const head = JSON.parse(answer.toString('utf8', 8, end));
      if (head.code === 0) resolve({ fields: head.extFields || {}, body: answer.toString('utf8', end) });
      else reject(new Error(`request ${code}: code ${head.code}, ${head.remark}`));
      socket.destroy();
    });
    socket.write(Buffer.concat([lengths, Buffer.from(header + body)]));
  });
}

const masters = MASTERS.split(' ');
// For assertions that time a receive, which asks only one broker, or that ask the broker directly.
const lastMaster = masters.at(-1);
// A simple consumer waits once for each queue of an empty broker before it asks the next broker.
const QUEUES = masters.length === 1 ? 4 : 1;

const askAll = (brokers, ...request) => Promise.all(brokers.map(broker => remoting(broker, ...request)));

async function topic(stem, type = 'NORMAL', queues = QUEUES, brokers = masters) {
  const name = `SDK_NODE_${stem}_${run}`;
  await askAll(brokers, 17, {
    topic: name, defaultTopic: 'TBW102', readQueueNums: queues, writeQueueNums: queues, perm: 6, topicFilterType: 'SINGLE_TAG',
    topicSysFlag: 0, order: false, attributes: `+message.type=${type}`,
  });
  return name;
}

async function group(stem, settings = {}) {
  const groupName = `SDK_NODE_${stem}_${run}`;
  await askAll(masters, 200, {}, JSON.stringify({
    groupName, consumeEnable: true, consumeFromMinEnable: true, consumeBroadcastEnable: true, consumeMessageOrderly: false,
    retryQueueNums: 1, retryMaxTimes: 16, brokerId: 0, whichBrokerWhenConsumeSlowly: 1, notifyConsumerIdsChangedEnable: true, ...settings,
  }));
  return groupName;
}

// ---- clients ----

let producer;
const send = (topicName, body, more = {}) => producer.send({ topic: topicName, body: Buffer.from(body), ...more });

async function simple(consumerGroup, topicName, filter = '*', awaitDuration = 5000) {
  const consumer = new SimpleConsumer({ ...client, consumerGroup, subscriptions: new Map([[topicName, filter]]), awaitDuration });
  await consumer.startup();
  return consumer;
}

/** Receives and acknowledges messages until `count` have arrived. */
async function take(consumer, count, batch = 16) {
  const got = [];
  await until(`${count} messages`, async () => {
    for (const message of await consumer.receive(batch, 30000)) {
      message.at = Date.now();
      got.push(message);
      await consumer.ack(message);
    }
    return got.length >= count;
  });
  return got;
}

async function push(consumerGroup, topicName, consume) {
  const consumer = new PushConsumer({ ...client, consumerGroup, subscriptions: new Map([[topicName, '*']]), messageListener: { consume } });
  await consumer.startup();
  return consumer;
}

const text = message => message.body.toString();
const texts = messages => messages.map(text).sort();
const numbers = (count, stem = '') => Array.from({ length: count }, (_, i) => stem + String(i).padStart(2, '0'));

// ---- areas, which run at the same time ----

async function sending() {
  const name = await topic('all');
  const binary = Buffer.from(Array.from({ length: 1 << 20 }, (_, i) => (i * 7 + (i >> 8)) & 255));
  const receipts = [];
  await check('send: every receipt has an id of its own and an offset', async () => {
    for (const body of numbers(20)) receipts.push(await send(name, body));
    receipts.push(await send(name, binary, { tag: 'TagA', keys: ['key1', 'key2'], properties: new Map([['colour', 'blue'], ['名', '值 =']]) }));
    assert.strictEqual(new Set(receipts.map(r => r.messageId)).size, 21);
    for (const receipt of receipts) assert(Number.isInteger(receipt.offset) && receipt.offset >= 0, `offset ${receipt.offset}`);
  });
  const consumer = await simple(await group('all'), name);
  let got = [];
  await check('simple consumer: receives every message once', async () => {
    got = await take(consumer, 21);
    assert.deepStrictEqual(got.map(m => m.messageId).sort(), receipts.map(r => r.messageId).sort());
    assert(got.every(m => m.deliveryAttempt === 1 && !m.corrupted && m.topic === name), 'attempt, digest or topic');
  });
  await check('simple consumer: binary body, tag, keys and properties are unchanged', () => {
    const message = got.find(m => m.messageId === receipts[20].messageId);
    assert(message.body.equals(binary), 'body');
    assert.strictEqual(message.tag, 'TagA');
    assert.deepStrictEqual(message.keys, ['key1', 'key2']);
    assert.strictEqual(message.properties.get('colour'), 'blue');
    assert.strictEqual(message.properties.get('名'), '值 =');
    assert(Math.abs(message.bornTimestamp - message.at) < PATIENCE_MILLIS, `born at ${message.bornTimestamp}`);
  });
  await check('simple consumer: nothing is left after the acknowledgements', async () => {
    assert.deepStrictEqual(texts(await consumer.receive(16, 10000)), []);
  });
  await check('simple consumer: an invisible time below 10 s is rejected with code 40011', async () => {
    await assert.rejects(consumer.receive(1, 5000), { code: 40011 });
  });
  await consumer.shutdown();
}

async function waiting() {
  const name = await topic('waiting', 'NORMAL', 4, [lastMaster]);
  const consumer = await simple(await group('waiting'), name, '*', 15000);
  await check('simple consumer: a waiting request is answered when a message arrives', async () => {
    const answer = consumer.receive(1, 10000);
    await sleep(1000);
    await send(name, 'hello');
    const sent = Date.now();
    const messages = await answer;
    assert.deepStrictEqual(texts(messages), ['hello']);
    assert(Date.now() - sent < 10000, `took ${Date.now() - sent} ms`);
    await consumer.ack(messages[0]);
  });
  await consumer.shutdown();
}

async function empty() {
  const consumer = await simple(await group('empty'), await topic('empty'));
  await check('simple consumer: an empty topic gives an empty list after the polling time', async () => {
    const begin = Date.now();
    assert.deepStrictEqual(await consumer.receive(16, 10000), []);
    assert(Date.now() - begin > 3000, `took ${Date.now() - begin} ms`);
  });
  await consumer.shutdown();
}

async function unknown() {
  const stranger = new Producer(client);
  await stranger.startup();
  await check('send: an unknown topic is rejected with code 40402', async () => {
    await assert.rejects(stranger.send({ topic: `SDK_NODE_unknown_${run}`, body: Buffer.from('x') }), { code: 40402 });
  });
  await stranger.shutdown();
}

async function types() {
  const name = await topic('types');
  await check('send: a topic for normal messages accepts no other type', async () => {
    const not = /not match/;
    await assert.rejects(send(name, 'x', { messageGroup: 'g' }), not);
    await assert.rejects(send(name, 'x', { delay: 1000 }), not);
    await assert.rejects(producer.send({ topic: name, body: Buffer.from('x') }, producer.beginTransaction()), not);
  });
}

async function redelivery() {
  const name = await topic('again', 'NORMAL', 4, [lastMaster]);
  const consumer = await simple(await group('again'), name);
  for (const body of ['acked', 'expiring', 'shortened', 'extended']) await send(name, body);
  const first = {}, again = {}, bodies = [];
  const begin = Date.now();
  await until('4 messages', async () => {
    for (const message of await consumer.receive(16, 10000)) first[text(message)] = message;
    return Object.keys(first).length === 4;
  });
  const handle = first.extended.receiptHandle;
  await consumer.ack(first.acked);
  const changed = Date.now();
  await consumer.changeInvisibleDuration(first.shortened, 2000);
  await consumer.changeInvisibleDuration(first.extended, 15000);
  await check('change of the invisible time: the answer has a new receipt handle', () => {
    assert(first.extended.receiptHandle && first.extended.receiptHandle !== handle);
  });
  await until('3 messages again', async () => {
    const messages = await consumer.receive(16, 30000), at = Date.now();
    for (const message of messages) {
      message.at = at;
      bodies.push(text(message));
      again[text(message)] = message;
      if (text(message) !== 'expiring') await consumer.ack(message);
    }
    return again.extended;
  });
  await check('redelivery: once after the invisible time, also after a changed one, and never after an acknowledgement', () => {
    assert.deepStrictEqual(bodies.sort(), ['expiring', 'extended', 'shortened']);
    assert(again.shortened.at <= again.expiring.at, 'the shortened time had no effect');
    assert(again.shortened.at - changed >= 1900, `shortened: after ${again.shortened.at - changed} ms`);
    assert(again.expiring.at - begin >= 9900, `expiring: after ${again.expiring.at - begin} ms`);
    assert(again.extended.at - changed >= 14900, `extended: after ${again.extended.at - changed} ms`);
  });
  await check('redelivery: same id, delivery attempt 2', () => {
    for (const body of bodies) {
      assert.strictEqual(again[body].messageId, first[body].messageId);
      assert.strictEqual(again[body].deliveryAttempt, 2, body);
    }
  });
  await check('acknowledgement: an expired receipt handle is rejected with code 40013', async () => {
    await assert.rejects(consumer.ack(first.expiring), { code: 40013 });
  });
  await check('acknowledgement: the handle of the second delivery is accepted', () => consumer.ack(again.expiring));
  await consumer.shutdown();
}

async function filters() {
  const name = await topic('filters');
  const filtered = async (stem, filter, expected) => {
    const consumer = await simple(await group(stem), name, filter);
    const got = await take(consumer, expected.length);
    assert.deepStrictEqual(texts(got), expected);
    assert.deepStrictEqual(texts(await consumer.receive(16, 10000)), []);
    await consumer.shutdown();
  };
  for (let i = 0; i < 12; i++) await send(name, `${'ABC'[i % 3]}${i % 10}`, { tag: 'ABC'[i % 3], properties: new Map([['size', String(i)]]) });
  await Promise.all([
    check('filter: tags A || B', () => filtered('tags', 'A || B', ['A0', 'A3', 'A6', 'A9', 'B0', 'B1', 'B4', 'B7'])),
    check('filter: SQL92 on a property and the tag', () =>
      filtered('sql', new FilterExpression("size BETWEEN 3 AND 8 AND TAGS <> 'C'", FilterType.SQL), ['A3', 'A6', 'B4', 'B7'])),
  ]);
}

async function fifo() {
  const name = await topic('fifo', 'FIFO');
  const consumer = await simple(await group('fifo', { consumeMessageOrderly: true }), name);
  await check('FIFO: a simple consumer receives each message group in order', async () => {
    for (const i of numbers(10)) for (const messageGroup of ['x', 'y', 'z']) await send(name, messageGroup + i, { messageGroup });
    const got = await take(consumer, 30, 4);
    for (const messageGroup of ['x', 'y', 'z']) {
      assert.deepStrictEqual(got.filter(m => m.messageGroup === messageGroup).map(text), numbers(10, messageGroup));
    }
  });
  await consumer.shutdown();
}

async function fifoLock() {
  const name = await topic('lock', 'FIFO', 1, [lastMaster]);
  const consumer = await simple(await group('lock', { consumeMessageOrderly: true }), name);
  await check('FIFO: the next message of a group waits for the acknowledgement', async () => {
    for (const body of ['first', 'second']) await send(name, body, { messageGroup: 'g' });
    const [first] = await consumer.receive(1, 30000);
    assert.strictEqual(text(first), 'first');
    assert.deepStrictEqual(texts(await consumer.receive(1, 30000)), []);
    await consumer.ack(first);
    assert.deepStrictEqual((await take(consumer, 1)).map(text), ['second']);
  });
  await consumer.shutdown();
}

async function delay() {
  const name = await topic('delay', 'DELAY', 4, [lastMaster]);
  const consumer = await simple(await group('delay'), name);
  await check('delay: no message arrives before its time', async () => {
    const due = {};
    for (const millis of [4300, 1000, 2500]) {
      const deliveryTimestamp = new Date(Date.now() + millis);
      due[`after ${millis}`] = deliveryTimestamp;
      await send(name, `after ${millis}`, { deliveryTimestamp });
    }
    const got = await take(consumer, 3);
    assert.deepStrictEqual(texts(got), ['after 1000', 'after 2500', 'after 4300']);
    for (const m of got) assert(m.at >= due[text(m)], `${text(m)}: ${due[text(m)] - m.at} ms early`);
  });
  await consumer.shutdown();
}

async function recall() {
  const name = await topic('recall', 'DELAY');
  const consumer = await simple(await group('recall'), name);
  await check('delay: a recalled message is not delivered', async () => {
    const { messageId, recallHandle } = await send(name, 'recalled', { delay: 4000 });
    await send(name, 'kept', { delay: 6000 });
    assert.strictEqual((await producer.recallMessage(name, recallHandle)).messageId, messageId);
    assert.deepStrictEqual(texts(await take(consumer, 1)), ['kept']);
  });
  await consumer.shutdown();
}

async function transactions() {
  const name = await topic('trans', 'TRANSACTION');
  const answers = { 'undecided, to commit': TransactionResolution.COMMIT, 'undecided, to roll back': TransactionResolution.ROLLBACK };
  const asked = new Set();
  const checker = {
    async check(message) {
      asked.add(text(message));
      return answers[text(message)] || TransactionResolution.TRANSACTION_RESOLUTION_UNSPECIFIED;
    },
  };
  const sender = new Producer({ ...client, topics: [name], checker });
  await sender.startup();
  const half = async body => {
    const transaction = sender.beginTransaction();
    await sender.send({ topic: name, body: Buffer.from(body), tag: body.split(',')[0] }, transaction);
    return transaction;
  };
  const decided = async () => {
    const consumer = await simple(await group('decided'), name, 'kept || dropped');
    const kept = await half('kept'), dropped = await half('dropped');
    assert.deepStrictEqual(texts(await consumer.receive(16, 10000)), []);
    await dropped.rollback();
    await kept.commit();
    assert.deepStrictEqual(texts(await take(consumer, 1)), ['kept']);
    assert.deepStrictEqual(texts(await consumer.receive(16, 10000)), []);
    await consumer.shutdown();
  };
  const undecided = async () => {
    const consumer = await simple(await group('undecided'), name, 'undecided');
    for (const body in answers) await half(body);
    const got = await take(consumer, 1);
    await until('both checks', () => Object.keys(answers).every(body => asked.has(body)));
    // Apache delivers the message twice if the next check comes before it has stored the decision.
    got.push(...await consumer.receive(16, 10000));
    assert.deepStrictEqual([...new Set(texts(got))], ['undecided, to commit']);
    await consumer.shutdown();
  };
  await Promise.all([
    check('transaction: a message arrives after its commit, and not after a rollback', decided),
    check('transaction: the broker asks the producer about undecided messages', undecided),
  ]);
  await sender.shutdown();
}

async function pushing() {
  const name = await topic('push');
  const attempts = {};
  await push(await group('push'), name, async message => {
    (attempts[text(message)] ||= []).push(message.deliveryAttempt);
    return text(message) === '07' && message.deliveryAttempt === 1 ? ConsumeResult.FAILURE : ConsumeResult.SUCCESS;
  });
  await check('push consumer: receives every message, and a failed one again', async () => {
    for (const body of numbers(30)) await send(name, body);
    await until('30 messages, one of them twice', () => Object.keys(attempts).length === 30 && attempts['07'].length === 2);
    assert.deepStrictEqual(attempts['07'], [1, 2]);
    assert(Object.values(attempts).every(list => list[0] === 1), JSON.stringify(attempts));
  });
}

async function deadLetter() {
  const name = await topic('dead', 'NORMAL', 4, [lastMaster]);
  const groupName = await group('dead', { retryMaxTimes: 1 });
  const attempts = [];
  await push(groupName, name, async message => {
    attempts.push(message.deliveryAttempt);
    return ConsumeResult.FAILURE;
  });
  await check('push consumer: a message that always fails goes to the dead-letter topic', async () => {
    await send(name, 'x');
    await until('a message in the dead-letter topic', async () => {
      const answer = await remoting(lastMaster, 30, { topic: `%DLQ%${groupName}`, queueId: 0 }).catch(() => null);
      return answer && answer.fields.offset === '1';
    });
    assert.deepStrictEqual(attempts, [1, 2]);
  });
}

async function pushFifo() {
  const name = await topic('pushfifo', 'FIFO');
  const got = [];
  await push(await group('pushfifo', { consumeMessageOrderly: true }), name, async message => {
    await sleep(Math.random() * 10);
    got.push(message);
    return ConsumeResult.SUCCESS;
  });
  await check('push consumer: receives each message group in order', async () => {
    for (const i of numbers(10)) for (const messageGroup of ['x', 'y', 'z']) await send(name, messageGroup + i, { messageGroup });
    await until('30 messages', () => got.length >= 30);
    for (const messageGroup of ['x', 'y', 'z']) {
      assert.deepStrictEqual(got.filter(m => m.messageGroup === messageGroup).map(text), numbers(10, messageGroup));
    }
  });
}

async function main() {
  producer = new Producer({ ...client, checker: { check: async () => TransactionResolution.ROLLBACK } });
  await producer.startup();
  const areas = [
    sending, waiting, empty, unknown, types, redelivery, filters, fifo, fifoLock, delay, recall, transactions, pushing, deadLetter, pushFifo,
  ];
  await Promise.all(areas.map(area => area().catch(e => check(`the rest of "${area.name}"`, () => { throw e; }))));
  await producer.shutdown();
}

setTimeout(() => { console.log('not ok the suite ends in time'); process.exit(1); }, 150000);
// The process ends without a shutdown of the push consumers, which would wait for their polling requests.
main().catch(e => check('the rest of the suite', () => { throw e; })).then(() => process.exit(exitCode()));
