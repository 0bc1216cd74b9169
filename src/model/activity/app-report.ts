/** The totals of apps by day or month, as the admin API, the command line and the portal show them. */
import type { StoredBytes, TotalsDocuments, Traffic } from './app-totals.ts';
import { addTraffic, DAY_MS, dayOf, firstKeptDay, KEPT_MS, raisePeaks } from './app-totals.ts';

const COUNTS = ['messagesIn', 'bytesIn', 'messagesOut', 'bytesOut', 'storedBytes'] as const;

/** `period` is a day or month in UTC, such as `2027-01-31` or `2027-01`. `storedBytes` is the period's peak. */
export type AppTotal = { period: string; app: string; deleted: boolean } & Record<(typeof COUNTS)[number], number>;

/** Ordered by period and app. `from` and `to` are days or months, and `existing` has the ids of the apps that exist. */
export function appTotals(
  documents: TotalsDocuments,
  now: number,
  existing: readonly string[],
  { by, from = '', to = '' }: { by: string; from?: string | undefined; to?: string | undefined },
): AppTotal[] {
  const periods = new Map<string, { traffic: Traffic; stored: StoredBytes }>();
  const first = firstKeptDay(now);
  for (let time = now - KEPT_MS; time <= now; time += DAY_MS) {
    const day = dayOf(time);
    if (day < first || day < from || day.slice(0, to.length) > to) continue;
    const period = by === 'day' ? day : day.slice(0, 7);
    const sums = periods.get(period) ?? { traffic: {}, stored: {} };
    periods.set(period, sums);
    addTraffic(sums.traffic, documents.trafficOn(day).traffic);
    raisePeaks(sums.stored, documents.storedOn(day));
  }
  return [...periods].flatMap(([period, { traffic, stored }]) => {
    const ids = Object.keys({ ...traffic, ...stored }).sort();
    return ids.map((id): AppTotal => {
      const [messagesIn = 0, bytesIn = 0, messagesOut = 0, bytesOut = 0] = traffic[id] ?? [];
      const [app, deleted] = [id.slice(0, id.indexOf('/')), !existing.includes(id)];
      return { period, app, deleted, messagesIn, bytesIn, messagesOut, bytesOut, storedBytes: stored[id] ?? 0 };
    });
  });
}

/** An app's name cannot be a formula or contain a separator, but a spreadsheet reads some names as a date or a Boolean. */
const MONTHS = 'jan(uary)?|feb(ruary)?|mar(ch)?|apr(il)?|may|june?|july?|aug(ust)?|oct(ober)?|(sept?|nov|dec)(ember)?';
const NOT_TEXT = new RegExp(`^(?=(true|false|(${MONTHS})-?\\d[\\d-]*)$)`);

/** Follows RFC 4180. An apostrophe before a name keeps it text. */
export function totalsCsv(totals: readonly AppTotal[]): string {
  const textOf = (name: string): string => name.replace(NOT_TEXT, "'");
  const rows = totals.map((row) => [row.period, textOf(row.app), row.deleted, ...COUNTS.map((one) => row[one])]);
  return [['period', 'app', 'deleted', ...COUNTS], ...rows].map((cells) => `${cells.join(',')}\r\n`).join('');
}
