// Adds to the pages what needs a script: updates, dialogs, rows that open, the reader's time zone, and the
// values under the pointer. The server writes all HTML; this script never turns data into elements.
'use strict';

/** Time between two questions for the progress of a change, in ms. */
const PROGRESS_PERIOD = 300;

/** @type {(selector: string, within?: ParentNode) => any} */
const one = (selector, within = document) => within.querySelector(selector);
/** @type {(selector: string, within?: ParentNode) => any[]} */
const all = (selector, within = document) => [...within.querySelectorAll(selector)];

// Times

const isUtc = () => localStorage.getItem('zone') === 'utc';

/** @param {number} time @returns {string} such as `2026-01-31 12:00:00.000` */
function written(time) {
  const offset = isUtc() ? 0 : new Date(time).getTimezoneOffset() * 60000;
  return new Date(time - offset).toISOString().replace('T', ' ').replace('Z', '');
}

/** Shows times in the chosen zone. Forms send the zone, so that typed times are read in it.
 * @param {ParentNode} part */
function localize(part) {
  const zone = isUtc() ? 'UTC' : Intl.DateTimeFormat().resolvedOptions().timeZone;
  for (const time of all('time', part)) time.textContent = written(Date.parse(time.dateTime));
  for (const label of all('[data-time]', part)) label.textContent = written(Number(label.dataset.time)).slice(11, 16);
  for (const field of all('[data-zone]', part)) field.value = zone;
  for (const button of all('#zone', part)) button.textContent = zone;
}

/** @param {string} html */
function parsed(html) {
  const page = new DOMParser().parseFromString(html, 'text/html');
  all('noscript', page).forEach((element) => element.replaceChildren());
  localize(page);
  return page;
}

// Updates

/** Whether an update would disturb the reader of the list of messages.
 * @param {Element} list @param {Element} fresh */
function isHeld(list, fresh) {
  if (one('[data-late], [data-counting]', list)) return false;
  const selection = getSelection();
  return list.hasAttribute('data-still') || document.body.classList.contains('paused')
    || Boolean(one('.opened', list) || one('[data-late]', fresh))
    || Boolean(selection && !selection.isCollapsed && list.contains(selection.anchorNode));
}

/** Makes `old` look like `fresh`. Keeps the focus, the typed text, and what the reader has opened.
 * @param {ChildNode} old @param {ChildNode} fresh */
function morph(old, fresh) {
  if (!(old instanceof Element && fresh instanceof Element) || old.tagName !== fresh.tagName || old.id !== fresh.id) {
    if (!old.isEqualNode(fresh)) old.replaceWith(fresh);
    return;
  }
  if (old.id === 'messages' && isHeld(old, fresh)) return;
  for (const name of new Set([...old.getAttributeNames(), ...fresh.getAttributeNames()])) {
    const value = fresh.getAttribute(name);
    if (name === 'open' || value === old.getAttribute(name)) continue;
    if (value === null) old.removeAttribute(name);
    else old.setAttribute(name, value);
  }
  const children = [...fresh.childNodes];
  children.forEach((child, at) => (old.childNodes[at] ? morph(old.childNodes[at], child) : old.append(child)));
  [...old.childNodes].slice(children.length).forEach((child) => child.remove());
}

/** @type {EventSource | undefined} */
let source;

/** Receives the updates of the page while it is visible. */
function connect() {
  source?.close();
  if (document.hidden || !one('#page[data-live]')) return;
  const address = new URL(location.href);
  address.searchParams.set('live', 'page');
  source = new EventSource(address);
  source.onopen = () => document.body.classList.remove('stale');
  source.onerror = () => document.body.classList.add('stale');
  source.addEventListener('signed-out', () => location.reload());
  source.onmessage = (event) => {
    morph(one('#page'), one('#page', parsed(JSON.parse(event.data).html)));
    countSelected();
  };
}

// Dialogs

/** Shows the element `#change` of the answer to a request in the dialog.
 * @param {string} address @param {RequestInit} [request] */
async function showDialog(address, request) {
  const answer = await fetch(address, request);
  if (answer.redirected) return location.reload();
  const text = await answer.text();
  const content = one('#change', parsed(text));
  if (!content && one('dialog .lost')) throw new Error('refused', { cause: text });
  const dialog = one('dialog') ?? document.body.appendChild(document.createElement('dialog'));
  dialog.replaceChildren(content ?? Object.assign(document.createElement('p'), { className: 'card', textContent: text }));
  dialog.setAttribute('aria-labelledby', 'change-title');
  if (one('[data-changed]', dialog)) dialog.dataset.hasChanged = 'true';
  dialog.onclose = () => {
    const leave = one('[data-leave]', dialog);
    dialog.remove();
    if (leave) location.assign(leave.href);
    else if (dialog.dataset.hasChanged) location.reload();
  };
  if (!dialog.open) dialog.showModal();
  (one('textarea[name=body]', dialog) ?? one('input:not([type=hidden]), select, .primary', dialog))?.focus({ preventScroll: true });
  dialog.scrollTop = 0;
}

/** Shows the progress of the change that `form` has confirmed. Returns a function that ends this.
 * @param {HTMLFormElement} form */
function showProgress(form) {
  const [part, token] = [one('.progress', form), one('[name=token]', form)];
  if (!token) return () => {};
  const timer = setInterval(async () => {
    const { done, total } = await fetch(`/progress?token=${token.value}`).then((answer) => answer.json()).catch(() => ({}));
    part.hidden = false;
    if (!total) return;
    Object.assign(one('progress', part), { max: total, value: done });
    one('output', part).textContent = `${done.toLocaleString('en')} / ${total.toLocaleString('en')}`;
  }, PROGRESS_PERIOD);
  return () => clearInterval(timer);
}

document.addEventListener('submit', async (event) => {
  const form = /** @type {HTMLFormElement} */ (event.target);
  const fields = new URLSearchParams(/** @type {any} */ (new FormData(form, event.submitter)));
  if (form.method === 'get' && !form.hasAttribute('data-dialog')) {
    // Addresses stay short enough to be shared.
    event.preventDefault();
    const hasTime = fields.get('from') || fields.get('until');
    const filled = [...fields].filter(([name, value]) => value && (name !== 'zone' || hasTime));
    return location.assign(filled.length ? `${form.action}?${new URLSearchParams(filled)}` : form.action);
  }
  // A change that was opened as a page stays one.
  if (!form.hasAttribute('data-dialog') || one('#page #change')) return;
  event.preventDefault();
  const [buttons, stop] = [all('footer button', form), showProgress(form)];
  buttons.forEach((button) => (button.disabled = true));
  try {
    await (form.method === 'get' ? showDialog(`${form.action}?${fields}`) : showDialog(form.action, { method: 'POST', body: fields }));
  } catch (error) {
    // The form keeps what was typed.
    const notice = one('.lost', form);
    if (!notice) return document.body.classList.add('stale');
    one('span', notice).textContent = /** @type {Error} */ (error).cause ?? '';
    notice.hidden = false;
    notice.scrollIntoView({ block: 'center' });
  } finally {
    buttons.forEach((button) => (button.disabled = false));
    stop();
  }
});

// Messages

/** Shows the message of `row` below it, or hides it.
 * @param {HTMLTableRowElement} row */
async function toggleMessage(row) {
  const link = one('.opener', row);
  const wasOpen = link.ariaExpanded === 'true';
  link.ariaExpanded = String(!wasOpen);
  if (wasOpen) return row.nextElementSibling?.remove();
  const opened = Object.assign(document.createElement('tr'), { className: 'opened' });
  const cell = Object.assign(opened.insertCell(), { colSpan: row.cells.length });
  row.after(opened);
  // The first answer is quick. If it lacks results, the second one waits for them.
  for (const suffix of ['', `${link.search ? '&' : '?'}wait=1`]) {
    const page = parsed(await (await fetch(link.href + suffix)).text());
    const detail = one('#detail', page) ?? one('main .card', page);
    detail.removeAttribute('id');
    if (cell.firstChild) morph(cell.firstChild, detail);
    else cell.append(detail);
    if (!one('[data-late]', cell)) return;
  }
}

function countSelected() {
  for (const button of all('[data-selected]')) button.disabled = !one('[name=ids]:checked');
}

/** Copies the stored text, which a page cannot contain exactly.
 * @param {HTMLElement} button */
async function copyBody(button) {
  const answer = await fetch(button.dataset.copy ?? '');
  if (!answer.ok) return;
  const text = new TextDecoder('utf-8', { ignoreBOM: true }).decode(await answer.arrayBuffer());
  if (navigator.clipboard) {
    await navigator.clipboard.writeText(text);
  } else {
    // Pages without TLS have no access to the clipboard, except during this event.
    document.addEventListener('copy', (event) => {
      event.clipboardData?.setData('text/plain', text);
      event.preventDefault();
    }, { once: true });
    document.execCommand('copy');
  }
  button.textContent = button.dataset.done ?? '';
}

// Charts

/** Shows the figures that are nearest to the pointer.
 * @param {HTMLElement} chart @param {number} x */
function showValues(chart, x) {
  const box = one('svg', chart).getBoundingClientRect();
  const [from, to] = [Number(chart.dataset.from), Number(chart.dataset.to)];
  /** @type {number[][][]} */
  const lines = JSON.parse(chart.dataset.points ?? '[]');
  const wanted = ((x - box.left) / box.width) * (to - from) / 1000;
  const [second] = lines.flat().reduce((a, b) => (Math.abs(b[0] - wanted) < Math.abs(a[0] - wanted) ? b : a));
  const values = all('.legend', chart).map((legend, at) => {
    const point = lines[at].find(([own]) => own === second);
    return `${legend.dataset.name}  ${point?.[1].toLocaleString('en') ?? '–'}`;
  });
  const share = (second * 1000) / (to - from);
  const pointer = Object.assign(document.createElement('div'), { className: share > 0.5 ? 'pointer left' : 'pointer' });
  pointer.appendChild(document.createElement('div')).textContent = [written(from + second * 1000).slice(11, 19), ...values].join('\n');
  Object.assign(pointer.style, { left: `${scrollX + box.left + share * box.width}px`, top: `${scrollY + box.top}px` });
  document.body.append(pointer);
}

document.addEventListener('pointermove', (event) => {
  one('.pointer')?.remove();
  const chart = event.target instanceof Element && event.target.closest('.chart');
  if (chart instanceof HTMLElement) showValues(chart, event.clientX);
});

// Clicks and keys

/** Copies the value of a button or a time picker into its field.
 * @param {HTMLInputElement} control */
function setField(control) {
  one(`[name=${control.dataset.set}]`, control.form ?? document).value = control.value.replace(/(\d)T/, '$1 ');
}

/** What a click on an element does. The first selector that matches applies.
 * @type {[string, (element: any) => unknown][]} */
const CLICKS = [
  ['a[data-dialog]', (link) => showDialog(link.href).catch(() => location.assign(link.href))],
  ['dialog [data-close]', () => one('dialog').close()],
  ['button[data-set]', setField],
  ['[data-copy]', copyBody],
  ['#pause', () => document.body.classList.toggle('paused') || connect()],
  ['#zone', () => {
    localStorage.setItem('zone', isUtc() ? 'local' : 'utc');
    localize(document);
  }],
  ['.messages tr[id] td:not(.select)', (cell) => getSelection()?.isCollapsed && toggleMessage(cell.parentElement)],
];

document.addEventListener('click', (event) => {
  const target = event.target;
  if (!(target instanceof Element) || event.ctrlKey || event.metaKey || event.shiftKey) return;
  for (const menu of all('.menu[open]')) menu.open = menu.firstChild.contains(target);
  const click = CLICKS.find(([selector]) => target.closest(selector));
  if (!click) return;
  event.preventDefault();
  click[1](target.closest(click[0]));
});

document.addEventListener('change', ({ target }) => {
  if (!(target instanceof HTMLInputElement)) return;
  if (target.dataset.set) setField(target);
  if (target.hasAttribute('data-all')) all('[name=ids]:enabled').forEach((box) => (box.checked = target.checked));
  countSelected();
});

document.addEventListener('keydown', (event) => {
  if (event.key === 'Escape') all('.menu[open]').forEach((menu) => (menu.open = false));
  if (event.key !== '/' || document.activeElement?.matches('input, textarea')) return;
  event.preventDefault();
  one('.find input')?.focus();
});

document.addEventListener('visibilitychange', connect);
localize(document);
countSelected();
one('aside [aria-current]')?.scrollIntoView({ block: 'nearest', inline: 'center' });
connect();
