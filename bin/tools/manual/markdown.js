/** Renders Markdown as a git host does, and collects each page's sections for its table of contents and the search. */
import { renderMermaidSVG } from 'beautiful-mermaid';
import Slugger from 'github-slugger';
import hljs from 'highlight.js/lib/core';
import MarkdownIt from 'markdown-it';
import { relativeUrl, targetOf, urlOf } from './paths.js';

for (const name of 'bash javascript json nginx properties python sql typescript xml yaml'.split(' '))
  hljs.registerLanguage(name, (await import(`highlight.js/lib/languages/${name}`)).default);

const PROSE_CHARS = 70;

const markdown = new MarkdownIt({ html: true });
const { escapeHtml } = markdown.utils;

/** The HTML that pages may contain. Any other tag, such as the placeholder <NAME>, is shown as text. */
const TAGS = /(<\/?(?:details|summary|kbd|sub|sup)>|<br ?\/?>|<a id="[\w-]+">|<\/a>)/;
const withoutComments = (html) => html.replace(/<!--[\s\S]*?-->/g, '');
const renderHtml = (tokens, at) =>
  withoutComments(tokens[at].content)
    .split(TAGS)
    .map((part, index) => (index % 2 === 1 ? part : escapeHtml(part)))
    .join('');

export function renderCode(code, language) {
  const html = hljs.getLanguage(language) ? hljs.highlight(code, { language }).value : escapeHtml(code);
  return `<div class="code"><pre tabindex="0"><code>${html}</code></pre></div>\n`;
}

/** The library's styles import a web font, and the portal's policy forbids inline styles. manual.css has the colours. */
function renderDiagram(source, number) {
  const svg = renderMermaidSVG(source, { padding: 8, nodeSpacing: 44, layerSpacing: 56 })
    .replace(/<style>[\s\S]*?<\/style>| (style|data-[\w-]+)="[^"]*"/g, '')
    // The ids of arrowheads must be unique in a page.
    .replace(/( id="|url\(#)/g, `$1diagram-${number}-`);
  return `<figure class="diagram" tabindex="0" aria-label="Diagram">${svg}</figure>\n`;
}

Object.assign(markdown.renderer.rules, {
  html_block: renderHtml,
  html_inline: renderHtml,
  // A wide table scrolls, which must be possible by keyboard.
  table_open: () => '<div class="table" tabindex="0"><table>\n',
  table_close: () => '</table></div>\n',
  fence(tokens, at) {
    const { info, content } = tokens[at];
    const [language] = info.trim().split(' ');
    return language === 'mermaid' ? renderDiagram(content, at) : renderCode(content, language);
  },
});

function textOf({ type, content, children }) {
  if (type === 'inline') return children.map(textOf).join('');
  if (type === 'html_inline') return withoutComments(content).replace(TAGS, '');
  return type.endsWith('break') ? ' ' : content;
}

/** Points a link or an image at its place on the site. A link to a file that the site lacks keeps only its text. */
function relink(token, path, files) {
  const name = token.type === 'image' ? 'src' : 'href';
  const link = token.attrGet(name);
  const target = targetOf(path, link);
  if (target === undefined) return;
  if (files.has(target)) token.attrSet(name, relativeUrl(urlOf(path), urlOf(target)) + link.replace(/^[^#]*/, ''));
  else token.attrs = token.attrs.filter(([one]) => one !== name);
}

/** Gives the headings GitHub's anchors, and splits the text at them. A passage is a paragraph, a table row or a block of code. */
function sectionsOf(tokens) {
  const slugger = new Slugger();
  const sections = [];
  let row = null;
  for (const [at, token] of tokens.entries()) {
    const passages = sections.at(-1)?.passages ?? [];
    if (token.type === 'heading_open') {
      const heading = textOf(tokens[at + 1]);
      token.attrSet('id', slugger.slug(heading));
      sections.push({ heading, anchor: token.attrGet('id'), level: Number(token.tag[1]), passages: [] });
    } else if (token.type === 'tr_open') row = [];
    else if (token.type === 'tr_close') {
      if (tokens[at + 1].type !== 'thead_close') passages.push(row.filter(Boolean).join(' · '));
      row = null;
    } else if (token.type === 'inline' && tokens[at - 1].type !== 'heading_open') (row ?? passages).push(textOf(token));
    else if (token.type === 'fence' && token.info !== 'mermaid') passages.push(token.content.replace(/\s+/g, ' '));
  }
  return sections;
}

/** `path` is the page's file, and `files` are those that the site has. */
export function renderPage(source, path, files) {
  const tokens = markdown.parse(source, {});
  const sections = sectionsOf(tokens);
  for (const [at, token] of tokens.entries()) {
    // A column's alignment comes as an inline style.
    const alignment = token.attrGet('style')?.replace('text-align:', 'align-');
    if (alignment) token.attrs = [['class', alignment]];
    // On a narrow screen, a table scrolls instead of squeezing its sentences.
    if (token.type === 'td_open' && textOf(tokens[at + 1]).length > PROSE_CHARS) token.attrJoin('class', 'prose');
    // Screen readers expect text in a header cell.
    if (token.type === 'th_open' && tokens[at + 1].content === '') token.tag = tokens[at + 2].tag = 'td';
    for (const child of token.children ?? [])
      if (child.type === 'link_open' || child.type === 'image') relink(child, path, files);
  }
  return { html: markdown.renderer.render(tokens, markdown.options, {}), sections };
}
