'use strict';
// What a new user wants to do, each within five clicks from the overview. A field costs one click, unless it
// has the focus.
const assert = require('assert');
const { check, until } = require('./check');
const { json, open, show } = require('./support');

const MOST_CLICKS = 5;

async function task(page, base, title, steps) {
  let clicks = 0;
  const click = locator => (clicks++, locator.first().click());
  const type = async (field, text) => {
    if (!await field.evaluate(element => element === document.activeElement)) await click(field);
    await field.fill(text);
  };
  await check(`task: ${title}`, async () => {
    await show(page, `${base}/`);
    await steps(click, type);
    assert(clicks <= MOST_CLICKS, `${clicks} clicks`);
    console.log(`# clicks: ${clicks}`);
  });
}

async function tasks(browser, base) {
  const page = await open(browser);
  const [link, button] = ['link', 'button'].map(role => name => page.getByRole(role, { name, exact: true }));
  const findOrder = async (click, type) => {
    await type(page.locator('.find input'), 'order-4711');
    await page.keyboard.press('Enter');
    await click(page.locator('td a[href*=messages]'));
  };
  await task(page, base, 'why is a group behind', async click => {
    await click(link('web-idle'));
    await page.getByText('The group is behind because no member is online.').waitFor();
  });
  await task(page, base, 'find an order, and see who consumed it', async (click, type) => {
    await findOrder(click, type);
    await page.locator('.timeline li', { hasText: 'web-billing · Consumed it' }).waitFor();
  });
  await task(page, base, 'replay the last hour', async (click, type) => {
    await click(link('web-billing'));
    await click(link('Reset offsets'));
    await click(button('Preview'));
    await type(page.locator('[name=confirmed]'), 'web-billing');
    await click(button('Reset offsets'));
    await until('all orders are to be consumed', () => json('group', 'list').find(row => row.group === 'web-billing').diffTotal === 60);
  });
  await task(page, base, 'resend the dead letters of one customer', async (click, type) => {
    await click(page.locator('#finding-dead-letters > a'));
    await type(page.getByLabel('Text in the body'), 'Ada');
    await page.keyboard.press('Enter');
    await page.getByText('Messages searched').waitFor();
    await click(page.getByLabel('Select all'));
    await click(button('Resend selected'));
    await click(page.locator('dialog button.primary'));
    await page.locator('dialog [data-changed]').waitFor();
    const resent = json('message', 'list', '%RETRY%web-tired').map(message => JSON.parse(message.body).customer);
    assert.deepStrictEqual(resent, ['Ada', 'Ada', 'Ada']);
  });
  await task(page, base, 'send a changed copy of a message', async (click, type) => {
    await findOrder(click, type);
    await click(link('Edit and send again'));
    await type(page.locator('dialog textarea'), '{"id":4711,"fixed":true}');
    await click(button('Preview'));
    await click(button('Edit and send again'));
    await until('the copy', () => json('message', 'by-key', 'web-orders', 'order-4711').some(copy => copy.body.includes('fixed')));
  });
}

module.exports = { task, tasks };
