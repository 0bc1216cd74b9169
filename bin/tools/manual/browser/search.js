/** The search dialog. It shows the results while the reader types. */
import { createSearch } from './ranking.ts';

const site = new URL('..', document.currentScript.src);
const dialog = document.querySelector('dialog');
const [input, status, list] = ['input', '[role=status]', 'ol'].map((selector) => dialog.querySelector(selector));

const KINDS = { start: 'Start', guides: 'Guide', reference: 'Reference', contributing: 'Contributing' };

function element(name, ...children) {
  const made = document.createElement(name);
  made.append(...children);
  return made;
}

function itemOf({ section: { url, headings }, excerpt }) {
  const link = element(
    'a',
    element('small', KINDS[url.split('/')[0]] ?? ''),
    element('strong', headings.join(' › ')),
    element('span', ...excerpt.map(({ text, isMatch }) => (isMatch ? element('mark', text) : text))),
  );
  link.href = new URL(url, site);
  link.onclick = () => dialog.close();
  return element('li', link);
}

const ready = createSearch(globalThis.manualSections);

async function show() {
  const search = await ready;
  const query = input.value.trim();
  const results = search(query);
  list.replaceChildren(...results.map(itemOf));
  list.scrollTop = 0;
  if (results.length > 0) status.textContent = `${results.length} ${results.length === 1 ? 'result' : 'results'}`;
  else status.textContent = query === '' ? '' : 'Nothing was found. Try other words.';
}

input.oninput = show;
dialog.onkeydown = (event) => {
  const stops = [input, ...list.querySelectorAll('a')];
  const step = { ArrowDown: 1, ArrowUp: -1 }[event.key];
  if (step) stops[stops.indexOf(document.activeElement) + step]?.focus();
  else if (event.key === 'Enter' && event.target === input && !event.isComposing) stops[1]?.click();
  // In a search field, the first Escape would only clear the text.
  else if (event.key === 'Escape') dialog.close();
  else return;
  event.preventDefault();
};
show();
