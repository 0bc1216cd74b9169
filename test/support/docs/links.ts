/** Checks the relative links of Markdown pages, in the repository or in an installed package. */
import { existsSync, readFileSync } from 'node:fs';
import { dirname, join, relative } from 'node:path';

const withoutBlocks = (text: string): string => text.replace(/^ *```[\s\S]*?^ *```/gm, '');

/** Returns a page's explicit anchors, and those that GitHub derives from its headings. */
export function anchorsOf(text: string): string[] {
  const headings = withoutBlocks(text).match(/(?<=^#+ ).*/gm) ?? [];
  return [
    ...headings.map((heading) =>
      heading
        .toLowerCase()
        .replace(/[^\w -]/g, '')
        .replaceAll(' ', '-'),
    ),
    ...(text.match(/(?<=<a id=")[^"]+/g) ?? []),
  ];
}

/** Returns the links that leave `folder`, or whose file or heading does not exist. Pages are relative to the folder. */
export function brokenLinks(folder: string, pages: readonly string[]): string[] {
  const anchors = new Map<string, string[]>();
  const isBroken = (page: string, link: string): boolean => {
    const [file, anchor] = link.split('#');
    const target = join(folder, file ? join(dirname(page), file) : page);
    if (relative(folder, target).startsWith('..') || !existsSync(target)) return true;
    if (anchor === undefined) return false;
    if (!anchors.has(target)) anchors.set(target, anchorsOf(readFileSync(target, 'utf8')));
    return !anchors.get(target)?.includes(anchor);
  };
  return pages.flatMap((page) => {
    const links = withoutBlocks(readFileSync(join(folder, page), 'utf8')).match(/(?<=\]\()(?!https?:)[^)\s]+(?=\))/g);
    return (links ?? []).filter((link) => isBroken(page, link)).map((link) => `${page}: ${link}`);
  });
}
