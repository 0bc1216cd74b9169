/**
 * Finds the sections that answer a query. MiniSearch looks up each word, and a section need not have them all. The best
 * sections are then weighed by how closely one of their phrases, or their best passage, matches the whole query.
 */
import MiniSearch, { type Query, type SearchOptions } from 'minisearch';
import { synonymsOf, termsOf, termsOfWord, WORD, wordsOf, wordsOfQuery } from './words.ts';

export interface Section {
  /** Relative to the site's root. */
  readonly url: string;
  /** From the page's title down to the section's own heading. */
  readonly headings: readonly string[];
  /** What the manual's index and the links to the section call it. */
  readonly description: string;
  /** What it answers, in the words of a reader who does not know the manual. They come from phrases.yaml. */
  readonly phrases: readonly string[];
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

/** Length counts less than by default, because the long sections are the tables of settings and errors. */
const BM25 = { k: 1.2, b: 0.55, d: 0.3 };
/** What a word gains, beside a score of up to 1 for the text, by standing in a place that says what the section is about. */
const FIELD_GAINS: Readonly<Record<string, number>> = {
  phrases: 1.6,
  heading: 1.1,
  description: 1,
  defined: 0.7,
  parents: 0.6,
};
const PAGE_WEIGHTS: readonly (readonly [RegExp, number])[] = [
  [/^(guides|start)\//, 1.15],
  [/^(contributing|CHANGELOG)/i, 0.35],
  [/^reference\/api\//, 0.45],
];
/** What a section gains if one of its phrases equals the query. */
const PHRASE_GAIN = 2;
/** A setting or an error code is usually the subject of its question, and a word that only running text has rarely is. */
const WORD_WEIGHTS = { identifier: 2.5, subject: 1, incidental: 0.6 };
const TERM_WEIGHTS = { synonym: 0.8, part: 0.2, prefix: 0.4, misspelt: 0.5 };
const CANDIDATES_MAX = 80;
const RESULTS_MAX = 20;
/** Each further result from a page is weakened by this factor, so that the first results offer a choice. */
const SAME_PAGE = 0.7;
const EXCERPT_CHARS = 220;

const sum = (numbers: readonly number[]): number => numbers.reduce((total, one) => total + one, 0);
const byScore = (a: { score: number }, b: { score: number }): number => b.score - a.score;
/** The first cell of a table's row, which names a setting, a command, an error or a term. */
const definedBy = (passage: string): string => /^(.{1,80}?) · /.exec(passage)?.[1] ?? '';

export async function createSearch(sections: readonly Section[]): Promise<(query: string) => Result[]> {
  const index = new MiniSearch({
    fields: ['text', ...Object.keys(FIELD_GAINS)],
    tokenize: termsOf,
    processTerm: (term) => term,
    // The other fields only report that they match. BM25 would overrate a common word that is rare in headings.
    searchOptions: {
      boost: Object.fromEntries(Object.keys(FIELD_GAINS).map((field) => [field, Number.EPSILON])),
      bm25: BM25,
      tokenize: (term) => [term],
    },
  });
  const documents = sections.map(({ headings, description, phrases, passages }, id) => ({
    id,
    heading: headings.at(-1),
    parents: headings.slice(0, -1).join(' '),
    description,
    phrases: phrases.join(' '),
    defined: passages.map(definedBy).join(' '),
    text: [...headings, ...passages].join(' '),
  }));
  // In chunks, so that the reader can type meanwhile.
  await index.addAllAsync(documents, { chunkSize: 100 });

  function match(word: string, isLast: boolean): Matches {
    const [whole = '', ...parts] = termsOfWord(word);
    const scores = new Map<number, number>();
    const terms = new Map<string, number>();
    let isSubject = false;
    function add(query: Query, weight: number, options: SearchOptions = {}): number {
      const hits = index.search(query, options);
      for (const hit of hits) {
        const gains = Object.values(hit.match).flatMap((fields) => fields.map((field) => FIELD_GAINS[field] ?? 0));
        isSubject ||= Math.max(...gains) > 0;
        // The largest gain counts in full, and the others by a third.
        const score = hit.score / (hits[0]?.score ?? 1) + (2 * Math.max(...gains) + sum([...new Set(gains)])) / 3;
        scores.set(hit.id, Math.max(scores.get(hit.id) ?? 0, weight * score));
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
    // The constant keeps one unusual word from outweighing the rest of a question.
    const rarity = Math.log(1 + sections.length / (120 + (found + scores.size) / 2));
    const isIdentifier = found > 0 && parts.length > 0 && !word.includes('-');
    const kind = isIdentifier ? 'identifier' : isSubject ? 'subject' : 'incidental';
    return { scores, terms, weight: rarity * WORD_WEIGHTS[kind] };
  }

  return (query) => {
    const matches = wordsOfQuery(query)
      .map((word) => match(word, query.endsWith(word)))
      .filter(({ scores }) => scores.size > 0);
    return [...new Set(matches.flatMap(({ scores }) => [...scores.keys()]))]
      .map((id) => {
        const section = sections[id] as Section;
        const page = pageOf(section);
        const weight = PAGE_WEIGHTS.find(([pages]) => pages.test(page))?.[1] ?? 1;
        return { section, page, score: weight * shareOf(matches, ({ scores }) => scores.get(id) ?? 0) };
      })
      .sort(byScore)
      .slice(0, CANDIDATES_MAX)
      .map(({ section, page, score }) => {
        const best = bestPassage(section, matches);
        return { section, page, passage: best.passage, score: score * best.score };
      })
      .sort(byScore)
      .map((result, at, all) => {
        const earlier = all.slice(0, at).filter(({ page }) => page === result.page).length;
        return { ...result, score: result.score * SAME_PAGE ** earlier };
      })
      .sort(byScore)
      .slice(0, RESULTS_MAX)
      .map(({ section, passage }) => ({ section, excerpt: excerptOf(passage, matches) }));
  };
}

const pageOf = ({ url }: Section): string => url.replace(/#.*/, '');

/** Returns the mean of a value over the query's words, in which rare words weigh more. */
const shareOf = (matches: readonly Matches[], value: (word: Matches) => number): number =>
  sum(matches.map((word) => word.weight * value(word))) / sum(matches.map(({ weight }) => weight));

/**
 * A passage is read under its headings. It scores by the share of the query that it has, and by how closely the query
 * equals the heading, one of the section's phrases or the name of its row.
 */
function bestPassage({ headings, description, phrases, passages }: Section, matches: readonly Matches[]) {
  const above = termsOf(`${headings.join(' ')} ${description}`);
  const shareIn = (terms: readonly string[]): number =>
    shareOf(matches, (word) => Math.max(0, ...terms.map((term) => word.terms.get(term) ?? 0)));
  /** How closely a name equals the query: neither has words that the other lacks. */
  const likeness = (name: string): number => {
    const words = wordsOf(name)
      .map(termsOfWord)
      .filter((terms) => terms.length > 0);
    const asked = words.filter(([whole = '']) => matches.some(({ terms }) => terms.has(whole)));
    return shareIn(asked.flat()) * Math.sqrt(asked.length / Math.max(1, words.length));
  };
  const ofHeading = likeness(headings.at(-1) ?? '');
  const ofPhrase = Math.max(0, ...phrases.map(likeness));
  const scored = (passages.length > 0 ? passages : ['']).map((passage) => {
    const own = termsOf(passage);
    const closeness =
      PHRASE_GAIN * Math.max(ofPhrase, 0.6 * ofHeading ** 2, 0.5 * likeness(definedBy(passage)) ** 2) +
      0.01 * shareIn(own);
    // A long table has most words somewhere, but not in one row.
    const score = (1.2 + Math.max(ofPhrase, shareIn([...above, ...own]) ** 2)) * (1 + closeness);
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
