'use strict';
// Opens every page in each look.
const assert = require('assert');
const { check } = require('./check');
const { HOSTILE, open, show, isSound } = require('./support');

const LOOKS = {
  light: { colorScheme: 'light' },
  'dark, Chinese, 390 px': { locale: 'zh-CN', colorScheme: 'dark', viewport: { width: 390, height: 800 } },
};

/** Words that are the same in Chinese, and names in the data of the suite. */
const NAMES = /web-\w+|broker|Topic(?!s)|JSON|SQL92|Protobuf|SecretKey|English|[A-Z_]{12,}/gi;

async function checkPage(page, title, address) {
  await check(`page ${title}`, async () => {
    await show(page, address);
    await isSound(page);
    assert.deepStrictEqual(await page.locator('.notice.bad:visible').allInnerTexts(), []);
    const [wide, seen, language] = await page.evaluate(() => [document.documentElement.scrollWidth, innerWidth, document.documentElement.lang]);
    assert(wide <= seen, `the page is ${wide} px wide, the window ${seen} px`);
    if (language === 'zh') {
      const parts = 'h2, th, nav a, label, .button:not(#zone, summary), .empty, .figure > span, .finding summary strong, .timeline span';
      const texts = await page.locator(parts).allTextContents();
      assert.deepStrictEqual(texts.filter(text => /[a-z]{4}/i.test(text.replace(NAMES, '').replace(/aclEnable=true|SYNC_MASTER/, ''))), []);
    }
    if (process.env.SCREENSHOTS) await page.screenshot({ path: `${process.env.SCREENSHOTS}/${title}.png`, fullPage: true });
  });
}

/** Checks the pages with these `paths`, by name, in each look. */
async function checkPages(browser, base, paths, prepare = async () => {}) {
  for (const [look, options] of Object.entries(LOOKS)) {
    const page = await open(browser, options);
    await prepare(page);
    for (const [name, path] of Object.entries(paths)) await checkPage(page, `${name} (${look})`, base + path);
    await page.context().close();
  }
}

async function pages(browser, base, id) {
  const tabs = (name, path, ids) => Object.fromEntries(ids.map(tab => [`${name}, ${tab}`, `${path}?tab=${tab}`]));
  const hostile = encodeURIComponent(HOSTILE);
  await checkPages(browser, base, {
    overview: '/', brokers: '/brokers', ...tabs('broker', '/brokers/broker-a', ['nodes', 'settings', 'state']),
    topics: '/topics', ...tabs('topic', '/topics/web-topic', ['messages', 'groups', 'queues', 'rates', 'settings']),
    'search in a topic': `/topics/web-topic?body=${hostile}&from=1h`, message: `/topics/web-topic/messages/${id}`,
    groups: '/groups', ...tabs('group', '/groups/web-group', ['queues', 'members', 'settings']), 'offline group': '/groups/web-idle',
    'dead letters': '/dead-letters', 'dead letters of a group': '/dead-letters/web-tired',
    ...tabs('waiting', '/waiting', ['messages', 'brokers']), clients: '/clients', ...tabs('access', '/access', ['accounts', 'changes']),
    explain: '/explain?text=14', found: '/find?text=web', 'nothing found': `/find?text=${hostile}`, 'sign in': '/sign-in',
    form: '/groups/web-idle?change=0&edit=1', preview: '/groups/web-idle?change=0&time=1h',
    'unknown topic': `/topics/${hostile}`, 'unknown address': '/nowhere',
  });
}

module.exports = { pages, checkPages };
