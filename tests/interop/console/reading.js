'use strict';
// Searches, the message browser, lists, charts, downloads and times.
const assert = require('assert');
const fs = require('fs');
const { check, until } = require('./check');
const { rmq, json, open, show, isSound } = require('./support');

/** JSON that changes if it is parsed and written again. */
const EXACT = '{"id":9007199254740993,"total":129.90,"id":"\\u0041","items":[1,2]}\r\n';

const keysOf = page => page.locator('.messages td.key').allInnerTexts();

async function download(page, link) {
  const [file] = await Promise.all([page.waitForEvent('download'), link.click()]);
  return fs.readFileSync(await file.path(), 'utf8');
}

async function browsing(page, base) {
  await check('new messages appear without a reload, except during a pause', async () => {
    const other = await page.context().newPage();
    await Promise.all([page, other].map(each => show(each, `${base}/topics/web-topic`)));
    await page.getByRole('button', { name: 'Pause' }).click();
    const stored = await page.locator('.figure strong').nth(1).innerText();
    rmq('produce', 'web-topic', 'just arrived');
    await other.getByText('just arrived').waitFor();
    await until('the paused page has an update', async () => await page.locator('.figure strong').nth(1).innerText() !== stored);
    assert.strictEqual(await page.getByText('just arrived').count(), 0);
    await page.getByRole('button', { name: 'Resume' }).click();
    await page.getByText('just arrived').waitFor();
    await other.close();
  });
  await check('times are not cut off', async () => {
    await show(page, `${base}/topics/web-orders`);
    for (const width of [1024, 1360, 1280]) {
      await page.setViewportSize({ width, height: 900 });
      assert.ok(await page.locator('td.time').first().evaluate(cell => cell.scrollWidth <= cell.clientWidth), `${width} px`);
    }
  });
  await check('every filter finds its messages', async () => {
    for (const [fields, count] of [
      [{ key: 'order-4711' }, 1], [{ body: '"id":4711' }, 1], [{ tag: 'paid', body: '4711' }, 1], [{ sql: "serial = '4711'" }, 1],
      [{ where: '.body.id == 4711', from: '1h' }, 1], [{ until: '1h' }, 0], [{ broker: 'broker-a', queue: '1', offset: '28' }, 2],
    ]) {
      await show(page, `${base}/topics/web-orders`);
      await page.locator('.more summary').click();
      for (const [name, value] of Object.entries(fields)) await page.locator(`.filters [name=${name}]`).fill(value);
      await page.getByRole('button', { name: 'Search' }).click();
      await page.getByText('Messages searched').waitFor();
      assert.strictEqual((await keysOf(page)).length, count, JSON.stringify(fields));
    }
  });
  await check('pages lead to older and newer messages', async () => {
    const follow = async name => show(page, base + await page.getByRole('link', { name }).getAttribute('href'));
    await show(page, `${base}/topics/web-orders`);
    const seen = [await keysOf(page)];
    for (const name of ['Older', 'Older', 'Newer']) seen.push(await follow(name).then(() => keysOf(page)));
    assert.deepStrictEqual(seen.map(keys => keys.length), [25, 25, 10, 25]);
    assert.deepStrictEqual([new Set(seen.flat()).size, seen[3]], [60, seen[1]]);
  });
  await check('a row opens in place, and shows, copies and downloads the stored text', async () => {
    rmq('produce', 'web-topic', EXACT, '--key', 'web-exact', '--property', 'colour=red');
    await until('the key is indexed', () => json('message', 'browse', 'web-topic', '--key', 'web-exact').messages.length);
    await show(page, `${base}/topics/web-topic?key=web-exact`);
    await page.locator('.opener').click();
    await page.locator('.opened .timeline').waitFor();
    assert.strictEqual((await page.locator('.json').innerText()).replace(/\s/g, ''), EXACT.trim());
    await page.locator('.json summary', { hasText: 'items' }).click();
    assert.doesNotMatch(await page.locator('.json').innerText(), /1,\s*2/);
    for (const [form, text] of [['Text', /129\.90/], ['Hex', /^000000 {2}7b 22 69 64/], ['Properties', /colour\s+red/]]) {
      await page.getByRole('radio', { name: form }).check();
      assert.match(await page.locator('.form:visible').innerText(), text);
    }
    await isSound(page);
    assert.strictEqual(await download(page, page.getByRole('link', { name: 'Download' })), EXACT);
    await page.getByRole('button', { name: 'Copy' }).click();
    await page.getByRole('button', { name: 'Copied' }).waitFor();
    assert.strictEqual(await page.evaluate(() => navigator.clipboard.readText()), EXACT);
  });
}

async function reading(browser, base, id) {
  const page = await open(browser, { permissions: ['clipboard-read', 'clipboard-write'] });
  await check('the first page is small and needs no other server', async () => {
    const foreign = [];
    page.on('request', request => !/^data:/.test(request.url()) && !request.url().startsWith(base) && foreign.push(request.url()));
    await show(page, `${base}/`);
    const sizes = await Promise.all(['/?wait=1', '/console.css', '/console.js'].map(async path => (await (await page.request.get(base + path)).body()).length));
    const bytes = sizes.reduce((sum, size) => sum + size);
    assert.deepStrictEqual(foreign, []);
    assert(bytes > 10000 && bytes < 100 * 1024, `${bytes} bytes`);
  });
  await browsing(page, base);
  await check('the search field finds topics, groups and messages', async () => {
    await show(page, `${base}/`);
    await page.keyboard.press('/');
    await page.keyboard.type('web-key');
    await page.keyboard.press('Enter');
    await page.getByRole('link', { name: id }).click();
    assert((await page.locator('.form:visible').innerText()).includes('<script>'));
    for (const [text, link] of [['web-top', 'web-topic'], ['web-gro', 'web-group'], [id, id]]) {
      await show(page, `${base}/find?text=${text}`);
      await page.getByRole('link', { name: link, exact: true }).first().waitFor();
    }
    await isSound(page);
  });
  await check('lists are sorted and filtered, and hide internal topics', async () => {
    const names = () => page.locator('tbody td:first-child a').allInnerTexts();
    await show(page, `${base}/topics`);
    assert(!(await names()).includes('TBW102'));
    await page.getByRole('link', { name: 'Stored messages' }).click();
    await page.locator('[aria-sort=descending]').waitFor();
    assert.strictEqual((await names())[0], 'web-orders');
    await page.getByRole('link', { name: 'Show internal' }).click();
    await page.getByRole('link', { name: 'Hide internal' }).waitFor();
    await page.getByLabel('Filter').fill('tbw');
    await page.keyboard.press('Enter');
    await page.waitForURL(/find=tbw.*internal=1.*sort=-messages/);
    await page.locator('tbody').waitFor();
    assert.deepStrictEqual(await names(), ['TBW102']);
    await show(page, `${base}/brokers/broker-a?tab=settings&find=fileReservedTime`);
    assert.match(await page.locator('tbody').innerText(), /How long files are kept/);
  });
  await check('a chart has axes, ranges and values under the pointer, and each queue its member', async () => {
    await show(page, `${base}/groups/web-group?range=6h`);
    // Apache's brokers do not tell who pulls a queue.
    const member = process.env.BROKER_KIND === 'rmq' ? json('group', 'clients', 'web-group')[0].clientId : '–';
    await page.locator('td[data-label=Member]', { hasText: member }).waitFor();
    await page.locator('.chart').hover();
    assert.match(await page.locator('.pointer').innerText(), /^\d\d:\d\d:\d\d\nLag {2}\d/);
    assert.match((await page.locator('.chart text').allTextContents()).join(' '), /^0 \d.* \d\d:\d\d$/);
    assert.strictEqual(await page.locator('.segments [aria-current]').innerText(), 'Last 6 hours');
  });
  await check('results are files too', async () => {
    await show(page, `${base}/groups`);
    assert.match(await download(page, page.getByRole('link', { name: 'CSV' })), /^\uFEFFgroup,members[^]*\nweb-group,/);
  });
  await check('times are shown in local time and in UTC, and read in the zone of the page', async () => {
    const far = await open(browser, { timezoneId: 'Asia/Shanghai' });
    await show(far, `${base}/topics/web-orders`);
    await far.locator('.more summary').click();
    await far.getByLabel('From', { exact: true }).fill('2026/1/31 8:00');
    await far.keyboard.press('Enter');
    await far.getByText('--from=2026/1/31 8:00 Asia/Shanghai').waitFor();
    const hour = async () => Number((await far.locator('td time').first().innerText()).slice(11, 13));
    const local = await hour();
    await far.getByRole('button', { name: 'Asia/Shanghai' }).click();
    assert.strictEqual((await hour() + 8) % 24, local);
  });
}

module.exports = { reading };
