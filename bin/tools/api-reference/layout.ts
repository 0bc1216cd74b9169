/** The pages of the API reference, and the edits that make TypeDoc's Markdown shorter. */

export const PAGES = [
  { name: 'client', title: 'Client API', entry: 'src/client/index.ts', from: '`callboard` or `callboard-client`' },
  { name: 'plugin', title: 'Plugin API', entry: 'src/plugins/index.ts', from: '`callboard/plugin`' },
  { name: 'node', title: 'Embedded node API', entry: 'src/node.ts', from: '`callboard/node`' },
  { name: 'testing', title: 'Testing API', entry: 'src/testing/index.ts', from: '`callboard/testing`' },
] as const;

/** The heading of the types that the exports mention, but that cannot be imported. */
export const SUPPORTING_TYPES = 'Supporting Types';

const LINK = /\[`?[\w.]+`?\]\([\w.]*#[^)]+\)/g;
const ANCHOR = /<a id="([^"]+)"><\/a>\s*/g;
const EXTENDED_CONTEXT = /^### .*>(Consume|Singleton|Sink)Context\n/;

/** Replaces the sections that only repeat the signature by one line with their links. */
function shorten(text: string): string {
  const kept: string[] = [];
  const links = new Set<string>();
  const addLinks = (): void => {
    if (links.size > 0) kept.push(`Types: ${[...links].join(', ')}\n\n`);
    links.clear();
  };
  const sections = `${text.replaceAll('\n***\n', '')}\n`.replace(/(<a id="[^"]+"><\/a>)\n\n(#+) /g, '$2 $1');
  for (const section of sections.split(/^(?=#+ )/m)) {
    const [, title = '', body = ''] = /^#+ (.*)\n+([\s\S]*)/.exec(section) ?? [];
    const isSignature = /^((Type )?Parameters|Returns)$/.test(title);
    const isDescribed = title === 'Returns' ? body.trim().includes('\n\n') : body.includes('| Description |');
    if (isSignature && !isDescribed) {
      for (const link of body.match(LINK) ?? []) links.add(link);
      continue;
    }
    if (/^(Inherited from|Overrides|Implementation of)$/.test(title)) continue;
    addLinks();
    if (/^(Call Signature|Get Signature|Methods|Accessors|Constructors|Properties)$/.test(title)) kept.push(body);
    else if (isSignature || /^(Throws|Example)$/.test(title))
      kept.push(`${title}:${/^[|`]/.test(body) ? '\n\n' : ' '}${body}`);
    // Members are one level below their class, without the headings of their kinds.
    else kept.push(section.replace(/^##### /, '#### '));
  }
  addLinks();
  return kept.join('');
}

/** Lists the methods that every context of a plugin inherits only once, under `ActorContext`. */
function withoutInheritedMethods(page: string): string {
  const types = page.split(/^(?=### )/m);
  const partsOf = (type: string): string[] => type.split(/^(?=#### )/m);
  const inherited = new Set(partsOf(types.find((type) => /^### .*>ActorContext\n/.test(type)) ?? '').slice(1));
  const ownPartsOf = (type: string): string[] => partsOf(type).filter((part) => !inherited.has(part));
  return types.flatMap((type) => (EXTENDED_CONTEXT.test(type) ? ownPartsOf(type) : type)).join('');
}

function contents(text: string): string {
  const groups = text.split(/^## /m).slice(1);
  return groups
    .filter((group) => !group.startsWith(SUPPORTING_TYPES))
    .map((group) => {
      const names = [...group.matchAll(/^### <a id="([^"]+)"><\/a>(.*)/gm)].map(([, id, name]) => `[${name}](#${id})`);
      return `- **${group.split('\n', 1)[0]}:** ${names.join(', ')}`;
    })
    .join('\n');
}

/** Takes and returns the texts in the order of {@link PAGES}. */
export function layOut(rendered: readonly string[]): string[] {
  const pages = PAGES.map(({ title, from }, index) => {
    const text = shorten(rendered[index] ?? '');
    return `# ${title}

<!-- Generated from the types by "npm run generate -- reference". Do not edit. -->

The exports of ${from}. The [overview](README.md) says where to begin and how to read this page.

${contents(text)}

${text.slice(text.search(/^## /m))}`;
  });
  return pages.map((page, index) => {
    const isLinked = (id: string): boolean =>
      page.includes(`(#${id})`) || pages.some((other) => other.includes(`(${PAGES[index]?.name}.md#${id})`));
    const text = page
      .replace(ANCHOR, (anchor, id) => (isLinked(id) ? anchor : ''))
      // The members of an object have rows of their own.
      .replace(/^(\| `([\w.]+)\??` \| )\\\{.*\\\}( \|.*\n(?=\| `\2\.))/gm, '$1`object`$3')
      .replaceAll('` | \\| ', '` | ')
      .replaceAll('__namedParameters', 'options')
      .replace(/\| - \|$/gm, '| |')
      .replace(/ +$/gm, '')
      .replace(/\n{3,}/g, '\n\n');
    return `${withoutInheritedMethods(text).trimEnd()}\n`;
  });
}
