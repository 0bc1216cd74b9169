/** Where the repository's files are on the site. Every link is relative, so the site works under any path. */
import { posix } from 'node:path';

export const isImage = (path) => /\.(png|svg)$/.test(path);

/** A file that is not Markdown or an image gets a page that shows its text. */
export function urlOf(path) {
  const url = /^(docs\/|CHANGELOG\.md$)/.test(path) ? path.replace(/^docs\//, '') : `files/${path}`;
  return isImage(path) ? url : `${url.replace(/(^|\/)README\.md$/, '$1index').replace(/\.md$/, '')}.html`;
}

export const relativeUrl = (from, to) => posix.relative(`/${posix.dirname(from)}`, `/${to}`);

/** Returns the file that a link on `page` names, or undefined if the link leads to another site or within the page. */
export const targetOf = (page, link) =>
  /^([a-z]+:|\/\/|#|$)/i.test(link) ? undefined : posix.join(posix.dirname(page), decodeURI(link.split('#')[0]));

/** Returns the targets of a page's inline links and images. */
export const linksIn = (markdown) => markdown.match(/(?<=\]\()[^)\s]+(?=\))/g) ?? [];
