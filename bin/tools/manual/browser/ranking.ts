/**
 * Finds the sections that answer a query. MiniSearch scores each word of the query by BM25. A section need not have
 * every word, but it gains by the share that it has, and again if those words stand together in one passage.
 */
import MiniSearch from 'minisearch';
import { synonymsOf, termsOf, termsOfWord, WORD } from './words.ts';

export interface Section {
  /** Relative to the site's root. */
  readonly url: string;
  /** From the page's title down to the section's own heading. */
  readonly headings: readonly string[];
  /** What the manual's index says about it. */
  readonly description?: string;
  /** Its paragraphs, table rows and blocks of code. */
  readonly passages: readonly string[];
}

export interface Result {
  readonly section: Section;
  readonly excerpt: readonly { readonly text: string; readonly isMatch: boolean }[];
}

/** What one word of the query has found. */
interface Matches {
  /** By the section's position in the list. */
  readonly scores: ReadonlyMap<number, number>;
  /** The terms that stand for the word, and how much each counts, up to 1. */
  readonly terms: ReadonlyMap<string, number>;
  /** A rare word weighs more. */
  readonly weight: number;
}

const FIELD_BOOSTS = { heading: 2, parents: 1, description: 1, text: 1 };
/** Length counts less than by default, because the long sections are the tables of settings and errors. */
const BM25 = { k: 1.2, b: 0.4, d: 0.3 };
const PAGE_WEIGHTS: readonly (readonly [RegExp, number])[] = [
  [/^(guides|start)\//, 1.15],
  [/^(contributing|CHANGELOG)/i, 0.35],
  [/^reference\/api\//, 0.4],
];
const TERM_WEIGHTS = { synonym: 0.6, part: 0.3, prefix: 0.4, misspelt: 0.5 };
const CANDIDATES_MAX = 80;
const RESULTS_MAX = 20;
/** Each further result from a page is weakened by this factor, so that the first results offer a choice. */
const SAME_PAGE = 0.7;
const EXCERPT_CHARS = 220;

const sum = (numbers: readonly number[]): number => numbers.reduce((total, one) => total + one, 0);
const byScore = (a: { score: number }, b: { score: number }): number => b.score - a.score;

export async function createSearch(sections: readonly Section[]): Promise<(query: string) => Result[]> {
  const index = new MiniSearch({
    fields: Object.keys(FIELD_BOOSTS),
    tokenize: termsOf,
    processTerm: (term) => term,
    searchOptions: { boost: FIELD_BOOSTS, bm25: BM25, tokenize: (term) => [term] },
  });
  const documents = sections.map(({ headings, description, passages }, id) => ({
    id,
    heading: headings.at(-1),
    parents: headings.slice(0, -1).join(' '),
    description: description ?? '',
    text: passages.join(' '),
  }));
  // In chunks, so that the reader can type meanwhile.
  await index.addAllAsync(documents, { chunkSize: 100 });

  function match(word: string, isLast: boolean): Matches {
    const [whole = '', ...parts] = termsOfWord(word);
    const scores = new Map<number, number>();
    const terms = new Map<string, number>();
    function add(query: Parameters<typeof index.search>[0], weight: number, options = {}): number {
      const hits = index.search(query, options);
      for (const hit of hits) {
        scores.set(hit.id, Math.max(scores.get(hit.id) ?? 0, (weight * hit.score) / hit.queryTerms.length));
        for (const term of hit.terms) terms.set(term, Math.max(terms.get(term) ?? 0, weight));
      }
      return hits.length;
    }
    const found = add(whole, 1);
    for (const synonym of synonymsOf(whole)) add(synonym, TERM_WEIGHTS.synonym);
    if (parts.length > 0) add({ queries: parts, combineWith: 'AND' }, TERM_WEIGHTS.part);
    // The last word may be unfinished.
    if ((isLast || found === 0) && whole.length > 1)
      add(whole, found === 0 ? 1 : TERM_WEIGHTS.prefix, { prefix: true });
    if (scores.size === 0 && whole.length > 3) add(whole, TERM_WEIGHTS.misspelt, { fuzzy: 0.25, maxFuzzy: 2 });
    return { scores, terms, weight: Math.log(1 + sections.length / (1 + (found + scores.size) / 2)) };
  }

  return (query) => {
    const words = [...new Set(query.match(WORD))].filter((word) => termsOfWord(word).length > 0);
    const matches = words.map((word) => match(word, query.endsWith(word))).filter(({ scores }) => scores.size > 0);
    const candidates = [...new Set(matches.flatMap(({ scores }) => [...scores.keys()]))].map((id) => {
      const section = sections[id] as Section;
      const pageWeight = PAGE_WEIGHTS.find(([pages]) => pages.test(section.url))?.[1] ?? 1;
      const share = shareOf(matches, ({ scores }) => Number(scores.has(id)));
      return { section, score: sum(matches.map(({ scores }) => scores.get(id) ?? 0)) * share * pageWeight };
    });
    const shown = new Map<string, number>();
    return candidates
      .sort(byScore)
      .slice(0, CANDIDATES_MAX)
      .map(({ section, score }) => {
        const best = bestPassage(section, matches);
        return { section, passage: best.passage, score: score * (0.5 + best.score) };
      })
      .sort(byScore)
      .map((result) => {
        const page = result.section.url.replace(/#.*/, '');
        const factor = shown.get(page) ?? 1;
        shown.set(page, factor * SAME_PAGE);
        return { ...result, score: result.score * factor };
      })
      .sort(byScore)
      .slice(0, RESULTS_MAX)
      .map(({ section, passage }) => ({ section, excerpt: excerptOf(passage, matches) }));
  };
}

/** Returns the share of the query that was found, given how well each word was found, from 0 to 1. */
const shareOf = (matches: readonly Matches[], found: (word: Matches) => number): number =>
  sum(matches.map((word) => word.weight * found(word))) / sum(matches.map(({ weight }) => weight));

/** A passage is read under its headings. It scores for the words that it has, and for those that are neighbours as in the query. */
function bestPassage({ headings, description = '', passages }: Section, matches: readonly Matches[]) {
  const above = termsOf(`${headings.join(' ')} ${description}`);
  const scored = (passages.length > 0 ? passages : ['']).map((passage) => {
    const own = termsOf(passage);
    const terms = [...above, ...own];
    const shareIn = (some: readonly string[]): number =>
      shareOf(matches, (word) => Math.max(0, ...some.map((term) => word.terms.get(term) ?? 0)));
    const pairs = matches
      .slice(1)
      .filter((word, at) =>
        terms.some((term, place) => word.terms.has(term) && matches[at]?.terms.has(terms[place - 1] ?? '')),
      );
    // The last summand only breaks ties, in favour of a passage that has the words itself.
    const score = shareIn(terms) ** 2 + (0.7 * pairs.length) / Math.max(1, matches.length - 1) + 0.01 * shareIn(own);
    return { passage, score };
  });
  return scored.reduce((best, one) => (one.score > best.score ? one : best));
}

/** Returns a part of the passage that begins shortly before its first match. */
function excerptOf(passage: string, matches: readonly Matches[]): Result['excerpt'] {
  const isMatch = (word: string): boolean =>
    termsOfWord(word).some((term) => matches.some(({ terms }) => terms.has(term)));
  const first = [...passage.matchAll(WORD)].find(([word]) => isMatch(word))?.index ?? 0;
  const start = first < EXCERPT_CHARS / 2 ? 0 : passage.lastIndexOf(' ', first - EXCERPT_CHARS / 4) + 1;
  const end = start + EXCERPT_CHARS;
  return `${start > 0 ? '…' : ''}${passage.slice(start, end)}${end < passage.length ? '…' : ''}`
    .split(new RegExp(`(${WORD.source})`, 'u'))
    .map((text, at) => ({ text, isMatch: at % 2 === 1 && isMatch(text) }));
}
