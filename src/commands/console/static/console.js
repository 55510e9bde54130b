// Keeps the panels of a page up to date, and shows times in the zone that the user has chosen.
'use strict';

let source;

function connect(panels) {
  const address = new URL(location.href);
  address.searchParams.set('live', panels.map((section) => section.dataset.panel).join('.'));
  source = new EventSource(address);
  source.onopen = () => document.body.classList.remove('stale');
  source.onerror = () => document.body.classList.add('stale');
  source.addEventListener('signed-out', () => location.reload());
  source.onmessage = (event) => {
    const { panel, html } = JSON.parse(event.data);
    const section = document.getElementById(`part${panel}`);
    if (section) replace(section.querySelector('.result'), html);
  };
}

// Does not disturb somebody who selects text or types in the results.
function replace(result, html) {
  const selection = getSelection();
  const isSelected = !selection.isCollapsed && result.contains(selection.anchorNode);
  if (isSelected || result.contains(document.activeElement)) return;
  const fresh = new DOMParser().parseFromString(html, 'text/html').body;
  const table = result.querySelector('.table');
  const left = table ? table.scrollLeft : 0;
  result.replaceChildren(...fresh.childNodes);
  const scrolled = result.querySelector('.table');
  if (scrolled) scrolled.scrollLeft = left;
  showTimes(result);
}

// Commands write times in the zone of the server.
function showTimes(part) {
  const isUtc = localStorage.getItem('zone') === 'utc';
  for (const time of part.querySelectorAll('time')) {
    const instant = new Date(time.dateTime);
    const offset = isUtc ? 0 : instant.getTimezoneOffset() * 60000;
    const text = new Date(instant - offset).toISOString();
    time.textContent = text.replace('T', ' ').replace('Z', '');
  }
}

// The page for logins has no such button.
const zone = document.getElementById('zone');
// Forms send the zone along, so that typed times are read in the zone in which times are shown.
function nameZone() {
  const isUtc = localStorage.getItem('zone') === 'utc';
  zone.textContent = isUtc ? 'UTC' : Intl.DateTimeFormat().resolvedOptions().timeZone;
  for (const field of document.querySelectorAll('input[data-zone]')) field.value = zone.textContent;
}
if (zone) {
  nameZone();
  zone.hidden = false;
  zone.addEventListener('click', () => {
    localStorage.setItem('zone', localStorage.getItem('zone') === 'utc' ? 'local' : 'utc');
    nameZone();
    showTimes(document);
  });
}

// "/" moves to the search field.
document.addEventListener('keydown', (event) => {
  if (event.key !== '/' || event.target.closest('input, textarea')) return;
  event.preventDefault();
  document.querySelector('.find input')?.focus();
});

// A hidden page needs no new figures.
document.addEventListener('visibilitychange', () => {
  source?.close();
  if (document.visibilityState === 'visible' && live.length) connect(live);
});

const live = [...document.querySelectorAll('section[data-live]')];
showTimes(document);
if (live.length) connect(live.filter((section) => 'late' in section.dataset));
