'use strict';
// What the dialogs and pages do if a response is lost, the cluster changes after a preview, or a master is down.
const assert = require('assert');
const { check, until } = require('./check');
const { local, withCluster } = require('./clusters');
const { rmq, json, startConsole, open, show, isSound, preview, submit, confirm } = require('./support');

const SCREENS = [['en-US', 1280], ['zh-CN', 1280], ['en-US', 390], ['zh-CN', 390]];

async function dialogs(browser, base) {
  const page = await open(browser, { viewport: { width: 1280, height: 800 } });
  const bodies = () => json('message', 'list', 'web-mishaps').map(message => message.body);
  rmq('topic', 'create', 'web-mishaps', '--queues', '1');
  await until('the topic has a route', () => rmq('topic', 'list').includes('web-mishaps'));

  await check('a confirmation whose response is lost can be repeated, and sends one message', async () => {
    await show(page, `${base}/topics/web-mishaps`);
    await page.locator('.actions a', { hasText: 'Send a message' }).click();
    const button = await page.locator('dialog').getByRole('button', { name: 'Preview' }).boundingBox();
    const dialog = await page.locator('dialog').boundingBox();
    assert(button.y + button.height < dialog.y + dialog.height, 'the button is cut off');
    await submit(page, { body: 'once' });
    await page.locator('dialog .typed').waitFor();

    await page.route('**/topics/web-mishaps', route => route.fetch().then(() => route.abort()), { times: 1 });
    await page.locator('dialog button.primary').click();
    await page.getByText('the change may have been made').waitFor();
    await page.locator('dialog button.primary').click();
    await page.getByText('This was already confirmed').waitFor();
    await until('the message is there', () => bodies().length > 0);
    assert.deepStrictEqual(bodies(), ['once']);
  });
  await check('a changed setting leads to a new preview', async () => {
    await show(page, `${base}/topics/web-mishaps`);
    await preview(page, 'Change the queues', { queues: '3' });
    rmq('topic', 'update', 'web-mishaps', '--queues', '2', '--yes');
    await page.locator('dialog button.primary').click();
    await page.getByText('The cluster has changed since the preview').waitFor();
    assert.match(await page.locator('dialog').innerText(), /2 queues/);
  });
  await check('a reset can be undone with a button', async () => {
    const lag = () => json('group', 'list').find(row => row.group === 'web-undone').diffTotal;
    rmq('offset', 'reset', 'web-undone', 'web-mishaps', '--to', 'first', '--new', '--yes');
    await show(page, `${base}/groups/web-undone`);
    await preview(page, 'Skip the lag', { topic: 'web-mishaps' });
    await confirm(page, 'web-undone');
    assert.strictEqual(lag(), 0);
    await page.getByRole('link', { name: 'Undo' }).click();
    await page.locator('dialog').getByRole('button', { name: 'Undo' }).waitFor();
    await confirm(page);
    assert.strictEqual(lag(), 1);
  });
  await check('a failed send keeps what was typed', async () => {
    await show(page, `${base}/topics/web-mishaps`);
    await preview(page, 'Send a message', { body: 'typed with care' });
    rmq('topic', 'update', 'web-mishaps', '--perm', '4', '--yes');
    assert.doesNotMatch(await confirm(page), /\nDone\n/);
    await page.getByRole('button', { name: 'Back' }).click();
    assert.strictEqual(await page.locator('dialog textarea[name=body]').inputValue(), 'typed with care');
  });
}

async function absentMaster(browser, namesrv) {
  rmq('-n', namesrv, 'produce', 'Orders', 'x', '--count', '16');
  rmq('-n', namesrv, 'consume', 'Orders', '--group', 'billing', '--from', 'first', '--count', '16', '--reject', 'dead-letter');
  const base = await startConsole('-n', namesrv);
  local('kill', 'broker-b', '--name', 'web-absent');

  for (const [locale, width] of SCREENS) {
    await check(`figures without a master are marked (${locale}, ${width} px)`, async () => {
      const page = await open(browser, { locale, viewport: { width, height: 800 } });
      for (const [name, path] of [['overview', '/'], ['topic', '/topics/Orders?tab=rates'], ['letters', '/dead-letters']]) {
        await show(page, base + path);
        await page.locator('main .partial', { hasText: '≥ 8' }).or(page.locator('main .badge', { hasText: '≥ 8' })).first().waitFor();
        await page.locator('.card > p.notice.warning').waitFor();
        await isSound(page);
        if (process.env.SCREENSHOTS) await page.screenshot({ path: `${process.env.SCREENSHOTS}/absent-${name}-${locale}-${width}.png`, fullPage: true });
      }
    });
  }
  await check('an absent master has an explanation and a page', async () => {
    const page = await open(browser);
    await show(page, `${base}/dead-letters`);
    await page.getByRole('link', { name: 'Explain this' }).first().click();
    await page.getByRole('heading', { name: 'broker-vanished' }).waitFor();
    await show(page, `${base}/brokers/broker-b`);
    await page.locator('.node.down').waitFor();
  });
}

async function mishaps(browser, base) {
  await dialogs(browser, base);
  await withCluster('web-absent', ['--masters', '2', '--topic', 'Orders'], namesrv => absentMaster(browser, namesrv));
}

module.exports = { mishaps };
