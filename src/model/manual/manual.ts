/**
 * Links into the manual. A section is named by its Markdown file and anchor, written out in full so that
 * test/unit/docs/source-links.test.ts can follow it. That path is valid below the package's folder and below the address
 * of any node's portal, so it can be sent to a client without revealing either.
 */

export type ManualSection = `docs/${string}.md` | `docs/${string}.md#${string}`;

export const MANUAL_INDEX = 'docs/README.md';

/** The text may come from a user, so nothing that matches can leave the manual. The end of another path does not match. */
const CITATION = /((?<![\w./-])docs\/(?:start|guides|reference)\/[a-z\d-]+\.md(?:#[a-z\d-]+)?(?![\w/]))/;

/** The parts at odd indexes are the sections that the text cites. */
export const splitAtCitations = (text: string): string[] => text.split(CITATION);

export const citedIn = (text: string): ManualSection[] =>
  splitAtCitations(text).filter((_, index) => index % 2 === 1) as ManualSection[];

/** Where a node serves the section, relative to its portal. */
export const webPathOf = (section: ManualSection): string =>
  section === MANUAL_INDEX ? 'docs/' : section.replace('.md', '.html');
