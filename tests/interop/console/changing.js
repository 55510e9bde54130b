'use strict';
// Makes every change that a page offers, and checks its effect with a command.
const assert = require('assert');
const http = require('http');
const { check, until } = require('./check');
const { HOSTILE, rmq, json, tried, open, show, isSound, preview, submit, confirm, change } = require('./support');

const hasTopic = topic => rmq('topic', 'list', '-o', 'name').split('\n').includes(topic);
const lag = group => json('group', 'list').find(row => row.group === group)?.diffTotal;
const pending = () => json('dlq', 'list').find(row => row.group === 'web-tired').messages;

async function topics(page, on, id) {
  await check('create a topic, send a message, change the queues, delete the topic', async () => {
    await on('/topics');
    await change(page, 'Create a topic', { topic: 'web-new', queues: '3' });
    await isSound(page);
    await until('the topic has a route', () => hasTopic('web-new'));
    await on('/topics/web-new');
    assert.match(await change(page, 'Send a message', { body: 'two\nlines', tag: 'T', keys: 'K' }), /SEND_OK/);
    await until('the message is there', () => json('message', 'list', 'web-new')[0]?.body === 'two\nlines');
    await on('/topics/web-new');
    await change(page, 'Change the queues', { queues: '5' });
    await until('5 queues', () => json('topic', 'status', 'web-new').length === 5);
    await on('/topics/web-new');
    await change(page, 'Delete the topic', null, 'web-new');
    await page.getByRole('link', { name: 'Close' }).click();
    await page.waitForURL(/\/topics$/);
    await until('the topic is gone', () => !hasTopic('web-new'));
  });
  await check('a preview rejects wrong values, and Back keeps the form', async () => {
    await on('/topics');
    await preview(page, 'Create a topic', { topic: HOSTILE });
    assert.strictEqual(await page.locator('dialog .primary').count(), 0);
    await isSound(page);
    await page.getByRole('button', { name: 'Back' }).click();
    assert.strictEqual(await page.locator('dialog [name=topic]:visible').inputValue(), HOSTILE);
  });
  await check('send a message again, as it is and edited', async () => {
    const copies = () => json('message', 'by-key', 'web-topic', 'web-key');
    await on(`/topics/web-topic/messages/${id}`);
    await change(page, 'Send it again', {});
    await until('a copy', () => copies().length === 2);
    await on(`/topics/web-topic/messages/${id}`);
    await page.locator('.actions a', { hasText: 'Edit and send again' }).click();
    assert.strictEqual(await page.locator('dialog textarea').inputValue(), HOSTILE);
    await submit(page, { body: 'edited' });
    await confirm(page);
    await until('the edited copy', () => copies().some(copy => copy.body === 'edited' && copy.tag === 'web'));
  });
}

async function brokers(page, on) {
  const canSend = () => Boolean(tried('produce', 'web-topic', 'x', '-o', 'name'));
  await check('change a setting, stop and resume sends', async () => {
    await on('/brokers/broker-a?tab=settings&find=fileReservedTime');
    await page.getByRole('row', { name: /^fileReservedTime/ }).getByRole('link', { name: 'Change' }).click();
    await submit(page, { setting: 'fileReservedTime=71' });
    await confirm(page);
    await page.getByRole('link', { name: 'Close' }).click();
    await page.getByRole('cell', { name: /^71 h Changed/ }).waitFor();
    await change(page, 'Stop sends');
    await until('sends are stopped', () => !canSend());
    await on('/brokers/broker-a');
    await change(page, 'Allow sends');
    await until('sends are allowed', canSend);
  });
  await check('drain a broker, and undo it with the button of its finding', async () => {
    await on('/brokers/broker-a');
    assert.match(await change(page, 'Drain the broker'), /still holds[^]*web-idle/);
    await until('sends are stopped', () => !canSend());
    await on('/?wait=1');
    await page.locator('#finding-broker-not-writable > a').click();
    await submit(page, {});
    await confirm(page);
    await until('sends are allowed', canSend);
  });
}

async function groups(page, on) {
  await check('reset, skip and copy offsets, create and delete a group', async () => {
    await on('/groups');
    await change(page, 'Create a group', { group: 'web-other', retries: '3' });
    await until('the group is listed', () => lag('web-other') !== undefined);
    await on('/groups/web-idle');
    await change(page, 'Skip the lag', { topic: 'web-topic' }, 'web-idle');
    await until('no lag', () => lag('web-idle') === 0);
    await on('/groups/web-idle');
    await page.locator('.actions a', { hasText: 'Reset offsets' }).click();
    await page.getByLabel('Pick a date and time').fill('2020-01-31T08:00');
    await isSound(page);
    await submit(page, { topic: 'web-topic' });
    assert.match(await confirm(page, 'web-idle'), /consume again: [1-9][^]*--to=2020-01-31 08:00/);
    await until('a lag', () => lag('web-idle') > 0);
    await on('/groups/web-idle');
    await change(page, 'Copy the offsets', { to: 'web-other', topic: 'web-topic' });
    await until('the same lag', () => lag('web-other') === lag('web-idle'));
    await on('/groups/web-other');
    await change(page, 'Delete the group', null, 'web-other');
    await until('the group is gone', () => lag('web-other') === undefined);
  });
}

async function undelivered(page, on) {
  await check('discard selected and matching dead letters, and resend the others with progress', async () => {
    const before = pending();
    await on('/dead-letters/web-tired');
    for (const at of [0, 1]) await page.locator('[name=ids]').nth(at).check();
    await page.getByRole('button', { name: 'Discard selected' }).click();
    await confirm(page);
    assert.strictEqual(pending(), before - 2);
    await on('/dead-letters/web-tired?where=.body.id==1');
    await page.getByRole('link', { name: 'Discard all' }).click();
    await submit(page, {});
    await confirm(page, 'web-tired');
    assert.strictEqual(pending(), before - 3);
    await on('/dead-letters/web-tired');
    await page.getByRole('link', { name: 'Resend all' }).click();
    await submit(page, { rate: '2' });
    await Promise.all([confirm(page), page.locator('dialog output', { hasText: ` / ${before - 3}` }).waitFor()]);
    assert.strictEqual(pending(), 0);
  });
  // Apache 4 has no messages with a delivery time.
  if (!tried('produce', 'web-topic', 'regretted', '--at', '5h', '-o', 'name')) return;
  await check('recall a delayed message', async () => {
    const isWaiting = () => json('message', 'browse', '--waiting', '--body', 'regretted').messages.length > 0;
    await until('the message waits', isWaiting);
    await on('/waiting?body=regretted');
    await page.getByLabel('Select all').check();
    await page.getByRole('button', { name: 'Recall selected' }).click();
    assert.match(await confirm(page, 'recall'), /Recalled 1 message/);
    await until('the message is gone', () => !isWaiting());
  });
}

async function guards(browser, base, page, on) {
  await check('a wrong name and a foreign page change nothing', async () => {
    await on('/topics/web-topic');
    await preview(page, 'Delete the topic');
    assert.match(await confirm(page, 'web-topi'), /typed name is another one/);
    const other = http.createServer((_, answer) => answer.setHeader('Content-Type', 'text/html').end(
      `<form method="post" action="${base}/topics/web-topic"><input name="change" value="2"><input name="confirmed" value="web-topic"></form>
       <script>document.forms[0].submit()</script>`));
    await new Promise(done => other.listen(0, '127.0.0.1', done));
    const foreign = await open(browser);
    const answered = foreign.waitForResponse(answer => answer.url().startsWith(base));
    await foreign.goto(`http://localhost:${other.address().port}/`);
    assert.strictEqual((await answered).status(), 403);
    other.close();
    assert(hasTopic('web-topic'));
  });
  await check('a change needs no script', async () => {
    const plain = await open(browser, { javaScriptEnabled: false });
    await plain.goto(`${base}/topics`);
    await plain.getByRole('link', { name: 'Create a topic' }).click();
    await plain.locator('[name=topic]').fill('web-plain');
    for (const name of ['Preview', 'Create a topic']) await plain.getByRole('button', { name }).click();
    await until('the topic has a route', () => hasTopic('web-plain'));
  });
  await check('the changes are recorded', async () => {
    await on('/access?tab=changes');
    await page.getByRole('cell', { name: 'rmq topic create --queues=3 web-new' }).waitFor();
  });
}

async function changing(browser, base, id) {
  const page = await open(browser);
  const on = path => show(page, base + path);
  await topics(page, on, id);
  await groups(page, on);
  await undelivered(page, on);
  await brokers(page, on);
  await guards(browser, base, page, on);
}

module.exports = { changing };
