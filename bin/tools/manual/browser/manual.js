/** The script of every page: the theme, the menu, and the buttons. It runs before the first paint, and loads the search on demand. */
const assets = document.currentScript.src;
const { dataset } = document.documentElement;
const find = (selector) => document.querySelector(selector);

// The portal keeps its theme under the same key.
dataset.theme =
  localStorage.getItem('theme') ?? (matchMedia('(prefers-color-scheme: dark)').matches ? 'dark' : 'light');

const load = (name) =>
  new Promise((onload, onerror) =>
    document.head.append(
      Object.assign(document.createElement('script'), { src: new URL(name, assets), onload, onerror }),
    ),
  );

let loading;
function openSearch() {
  const status = find('dialog [role=status]');
  find('dialog').showModal();
  find('dialog input').select();
  if (loading) return;
  status.textContent = 'Loading…';
  loading = load('sections.js')
    .then(() => load('search.js'))
    .catch(() => {
      loading = undefined;
      status.textContent = 'The search could not be loaded. Check the connection, and open it again.';
    });
}

function addCopyButton(block) {
  const button = Object.assign(document.createElement('button'), { type: 'button', textContent: 'Copy' });
  button.onclick = async () => {
    await navigator.clipboard.writeText(block.firstChild.textContent);
    button.textContent = 'Copied';
    setTimeout(() => button.replaceChildren('Copy'), 1_500);
  };
  block.append(button);
}

addEventListener('DOMContentLoaded', () => {
  find('button.theme').onclick = () => {
    dataset.theme = dataset.theme === 'dark' ? 'light' : 'dark';
    localStorage.setItem('theme', dataset.theme);
  };
  find('button.menu').onclick = ({ target }) => {
    target.ariaExpanded = String(find('nav.pages').classList.toggle('open'));
  };
  find('button.search').onclick = openSearch;
  find('dialog button').onclick = () => find('dialog').close();
  addEventListener('keydown', (event) => {
    const isShortcut = event.key === '/' || (event.key === 'k' && (event.ctrlKey || event.metaKey));
    if (!find('dialog').open && isShortcut) {
      event.preventDefault();
      openSearch();
    }
  });
  // The width from which manual.css gives the headings a column of their own.
  if (matchMedia('(width >= 1200px)').matches) find('nav.headings details')?.toggleAttribute('open');
  const current = find('nav.pages [aria-current]');
  if (current) find('nav.pages').scrollTop = current.offsetTop - innerHeight / 2;
  for (const heading of document.querySelectorAll('main :is(h2, h3, h4)[id]:not(:has([href]))')) {
    const link = Object.assign(document.createElement('a'), { href: `#${heading.id}` });
    link.append(...[...heading.childNodes].filter(({ nodeName }) => nodeName !== 'A'));
    heading.append(link);
  }
  // Browsers offer the clipboard only over HTTPS and on localhost.
  if (navigator.clipboard) for (const block of document.querySelectorAll('.code')) addCopyButton(block);
});
