'use strict';
// What the parts of the suite share: commands, pages, and the steps of a change.
const assert = require('assert');
const { execFileSync, spawn } = require('child_process');
const axe = require('axe-core');
const { PATIENCE_MILLIS } = require('./check');

const { RMQ, NAMESRV_ADDR } = process.env;
const HOSTILE = `<script>window.ran = true</script>"'><img src=x onerror="window.ran = true">`;
const children = [];

/** Runs a command, by default on the cluster of the suite. */
function rmq(...args) {
  const cluster = args.includes('-n') ? [] : ['-n', NAMESRV_ADDR];
  return execFileSync(RMQ, [...cluster, ...args], { encoding: 'utf8', stdio: ['ignore', 'pipe', 'pipe'] });
}

const json = (...args) => JSON.parse(rmq(...args, '-o', 'json'));

/** The output of a command, or an empty text if it fails. */
function tried(...args) {
  try {
    return rmq(...args);
  } catch {
    return '';
  }
}

/** Starts a command that runs until the end of the suite. Returns its output up to a line that matches. */
function start(pattern, ...args) {
  const cluster = args.includes('-n') ? [] : ['-n', NAMESRV_ADDR];
  const child = spawn(RMQ, [...cluster, ...args], { stdio: ['ignore', 'pipe', 'pipe'] });
  children.push(child);
  return new Promise((resolve, reject) => {
    let text = '';
    child.on('exit', code => reject(new Error(`rmq ${args[0]} ended with ${code}: ${text}`)));
    child.stderr.pipe(process.stderr, { end: false });
    for (const output of [child.stdout, child.stderr]) {
      output.on('data', data => {
        text += data;
        if (pattern.test(text)) resolve(text);
      });
    }
  });
}

/** Starts a console, and returns its address. */
const startConsole = async (...args) => (await start(/http:\S+\n/, 'console', '--port', '0', ...args)).match(/http:\S+/)[0];

const stopAll = () => children.forEach(child => child.removeAllListeners('exit').kill());

/** A page whose errors fail the next call of `isSound`. */
async function open(browser, options) {
  const context = await browser.newContext({ viewport: { width: 1280, height: 900 }, locale: 'en-US', ...options });
  const page = await context.newPage();
  page.setDefaultTimeout(PATIENCE_MILLIS);
  page.problems = [];
  page.on('console', message => message.type() === 'error' && !/status of 40[34]/.test(message.text()) && page.problems.push(message.text()));
  page.on('pageerror', error => page.problems.push(error.message));
  return page;
}

/** Opens a page of the console, and waits until all its parts have results. */
async function show(page, address) {
  await page.goto(address);
  await page.locator('#page:not(:has([data-late])), .login').waitFor();
}

/** Checks that the page has no errors, has run no text of a message, and is accessible. */
async function isSound(page) {
  assert.deepStrictEqual(page.problems.splice(0), []);
  assert.strictEqual(await page.evaluate(() => window.ran), undefined, 'the text of a message ran as a script');
  assert.strictEqual(await page.locator('body img, body script, body b, body i').count(), 0, 'a text became an element');
  await page.evaluate(axe.source);
  const { violations } = await page.evaluate(() => window.axe.run());
  assert.deepStrictEqual(violations.map(v => `${v.id}: ${v.nodes[0].html}`), []);
}

/** Opens the dialog of a change in the page head, and fills its form if it has one. */
async function preview(page, title, fields) {
  const link = page.locator('.actions a', { hasText: title });
  if (!await link.isVisible()) await page.locator('.actions summary').click();
  await link.click();
  if (fields) await submit(page, fields);
  await page.locator('dialog .typed').waitFor();
}

/** Fills the form in the dialog, and asks for the preview. */
async function submit(page, fields) {
  await page.locator('dialog [name=preview]').waitFor({ state: 'attached' });
  for (const [name, value] of Object.entries(fields)) {
    const field = page.locator(`dialog [name="${name}"]`);
    await (await field.evaluate(element => element.tagName) === 'SELECT' ? field.selectOption(value) : field.fill(value));
  }
  await page.locator('dialog').getByRole('button', { name: 'Preview' }).click();
}

/** Confirms the preview in the dialog. Returns the text of the result. */
async function confirm(page, name) {
  await page.locator('dialog .typed').waitFor();
  assert.deepStrictEqual(await page.locator('dialog [role=alert]:visible').allInnerTexts(), []);
  if (name) await page.locator('dialog [name=confirmed]').fill(name);
  await page.locator('dialog button.primary').click();
  await page.locator('dialog [data-changed]').waitFor();
  return page.locator('dialog').innerText();
}

/** Makes a change from the page head, and checks that it succeeds. */
async function change(page, title, fields, name) {
  await preview(page, title, fields);
  const result = await confirm(page, name);
  assert.match(result, /\nDone\n/);
  return result;
}

module.exports = {
  HOSTILE, rmq, json, tried, start, startConsole, stopAll, open, show, isSound, preview, submit, confirm, change,
};
