/** Derives the site's navigation from the index, docs/README.md. */
import { posix } from 'node:path';
import { linksIn, targetOf, urlOf } from './paths.js';

const INDEX = 'docs/README.md';
const LINK = /\[([^\]]*)\]\((?![a-z]+:)([^)\s]+)\)/g;

export const titleOf = (markdown) => /^# (.*)/m.exec(markdown)?.[1].replaceAll('`', '').trim();

/** Returns a group for each section of the index. A page is listed in the first section that links to the whole page. */
export function navigationOf(read) {
  const listed = new Set([INDEX]);
  const pagesIn = (page, markdown) =>
    linksIn(markdown)
      .filter((link) => link.endsWith('.md'))
      .flatMap((link) => targetOf(page, link) ?? []);
  /** A folder with an index of its own, such as the API reference, brings its pages along. */
  const withSubpages = (path) =>
    path.endsWith('/README.md')
      ? [path, ...pagesIn(path, read(path)).filter((one) => posix.dirname(one) === posix.dirname(path))]
      : [path];

  return read(INDEX)
    .split(/^## /m)
    .slice(1)
    .map((section) => {
      const paths = [...new Set(pagesIn(INDEX, section).flatMap(withSubpages))].filter((path) => !listed.has(path));
      for (const path of paths) listed.add(path);
      const pages = paths.map((path) => ({ url: urlOf(path), title: titleOf(read(path)) ?? path }));
      const isReference = ({ url }) => url.startsWith('reference/');
      const parts = [
        { title: 'Guides', pages: pages.filter((page) => !isReference(page)) },
        { title: 'Reference', pages: pages.filter(isReference) },
      ].filter((part) => part.pages.length > 0);
      return { title: section.split('\n', 1)[0].trim(), urls: pages.map(({ url }) => url), parts };
    });
}

/** Returns, for each page and section, the text of every link to it in `pages`. In the index, a link also gets its row's task. */
export function descriptionsOf(pages, read) {
  const found = new Map();
  for (const page of pages)
    for (const line of read(page).split('\n')) {
      const task = page === INDEX ? (/^\| ([^|]*)\||^- \[.*?\): (.*)/.exec(line)?.slice(1).join('') ?? '') : '';
      for (const [, label, link] of line.matchAll(LINK)) {
        const url = urlOf(targetOf(page, link) ?? page) + link.replace(/^[^#]*/, '');
        // A link within a task's text is described by its own label alone.
        const words = task.includes(link) ? '' : task.replace(LINK, '');
        found.set(url, [...(found.get(url) ?? []), `${label} ${words}`.trim()]);
      }
    }
  return found;
}
