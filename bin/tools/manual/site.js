/** Writes the site: its pages with Eleventy, and then its scripts, its styles and the text that the search reads. */
import { readFileSync, writeFileSync } from 'node:fs';
import { join, posix } from 'node:path';
import Eleventy from '@11ty/eleventy';
import { build } from 'rolldown';
import { parse } from 'yaml';
import { renderCode, renderPage } from './markdown.js';
import { descriptionsOf, navigationOf, titleOf } from './navigation.js';
import { isImage, linksIn, relativeUrl, targetOf, urlOf } from './paths.js';

const here = (name) => join(import.meta.dirname, name);

/** `sources` has the bytes of every file that the site may show, by its path in the repository. */
export async function writeSite({ root, output, sources, version }) {
  const read = (path) => String(sources.get(path) ?? '');
  const manual = [...sources.keys()].filter((path) => /^(docs\/.*|CHANGELOG|README)\.md$/.test(path));
  // The loop also visits the files that it adds.
  const files = new Set(manual);
  for (const path of files)
    for (const link of path.endsWith('.md') ? linksIn(read(path)) : [])
      if (sources.has(targetOf(path, link))) files.add(targetOf(path, link));

  const sectionsByPath = new Map();
  function render(source, path) {
    if (!path.endsWith('.md')) return `<h1>${path}</h1>\n${renderCode(source, posix.extname(path).slice(1))}`;
    const { html, sections } = renderPage(source, path, files);
    sectionsByPath.set(path, sections);
    return html;
  }

  function config(eleventy) {
    eleventy.setUseGitIgnore(false);
    eleventy.setTemplateFormats(['md']);
    // Without this, {{ and {% in a page would be read as a template.
    eleventy.addGlobalData('templateEngineOverride', 'md');
    eleventy.setIncludesDirectory('../bin/tools/manual');
    eleventy.setLibrary('md', { render: (source, { path, text }) => render(text ?? source, path) });
    eleventy.addFilter('from', (to, from) => relativeUrl(from, to));
    eleventy.addFilter('headings', (path) =>
      (sectionsByPath.get(path) ?? []).filter(({ level }) => level === 2 || level === 3),
    );
    eleventy.addGlobalData('layout', 'page.njk');
    eleventy.addGlobalData('version', version);
    eleventy.addGlobalData('navigation', navigationOf(read));
    const pathOf = ({ file, page }) => file ?? posix.normalize(page.inputPath);
    eleventy.addGlobalData('eleventyComputed', {
      path: pathOf,
      permalink: (data) => urlOf(pathOf(data)),
      title: (data) => (pathOf(data).endsWith('.md') && titleOf(read(pathOf(data)))) || pathOf(data),
    });
    eleventy.addPassthroughCopy({ 'src/portal/logo.svg': 'assets/logo.svg' });
    for (const file of files)
      if (isImage(file)) eleventy.addPassthroughCopy({ [file]: urlOf(file) });
      else if (!/^docs\/.*\.md$/.test(file))
        eleventy.addTemplate(`linked/${file}.md`, file, { file, text: read(file) });
  }
  // Eleventy takes paths relative to the working directory.
  process.chdir(root);
  const eleventy = new Eleventy('docs', output, { config, configPath: false, quietMode: true });
  eleventy.disableLogger();
  await eleventy.write();

  const assets = join(output, 'assets');
  await Promise.all([
    bundle('manual.js', assets),
    bundle('search.js', assets, ['minisearch/LICENSE.txt', 'stemmer/license']),
  ]);
  const styles = [join(root, 'src/portal/styles/base.css'), here('browser/manual.css')];
  writeFileSync(join(assets, 'manual.css'), styles.map((path) => readFileSync(path, 'utf8')).join(''));
  const searched = manual.filter((path) => path !== 'docs/README.md');
  const descriptions = descriptionsOf(
    manual.filter((path) => !/contributing|api\/|CHANGELOG|^README/i.test(path)),
    read,
  );
  const phrases = readPhrases();
  const sections = searched.flatMap((path) =>
    searchableSections(urlOf(path), sectionsByPath.get(path), descriptions, phrases),
  );
  // Unlike JSON, a script also loads in a page that was opened as a file.
  writeFileSync(join(assets, 'sections.js'), `globalThis.manualSections = ${JSON.stringify(sections)};\n`);

  async function bundle(name, folder, licenses = []) {
    const notices = licenses.map((path) => readFileSync(join(root, 'node_modules', path), 'utf8'));
    const postBanner = notices.map((text, at) => `/*! ${posix.dirname(licenses[at])}\n${text}*/`).join('\n');
    await build({
      input: here(`browser/${name}`),
      output: { file: join(folder, name), format: 'iife', minify: true, postBanner },
    });
  }
}

/** Returns the phrases of phrases.yaml by the URL of their section. */
export function readPhrases() {
  const pages = parse(readFileSync(here('phrases.yaml'), 'utf8'), { schema: 'failsafe' });
  return new Map(
    Object.entries(pages).flatMap(([page, sections]) => {
      const url = urlOf(posix.join('docs', `${page}.md`));
      return Object.entries(sections).map(([anchor, list]) => [anchor === 'top' ? url : `${url}#${anchor}`, list]);
    }),
  );
}

/** Returns a page's sections in the form that browser/ranking.ts describes. */
function searchableSections(page, sections, descriptions, phrases) {
  const trail = [];
  return sections.map(({ heading, anchor, level, passages }) => {
    trail.length = level - 1;
    trail.push(heading);
    const url = level === 1 ? page : `${page}#${anchor}`;
    const labels = descriptions.get(url) ?? [];
    return {
      url,
      headings: trail.filter(Boolean),
      description: [...new Set(labels)].join(' '),
      phrases: phrases.get(url) ?? [],
      passages,
    };
  });
}
