/** Loads messages by following cursors until a page is full, or tails the topic. */
import { useEffect, useRef, useState } from 'preact/hooks';
import { request, withQuery } from '../api.ts';

const PAGE_MESSAGES = 50;
/** Earlier rows leave the page, and are still counted. */
const KEPT_MAX = 1_000;
const LIVE_POLL_MS = 1_000;

type Page<Row> = { items: Row[]; cursor: string | null; more?: boolean; scanned?: number };
type State<Row> = Required<Page<Row>> & { found: number; busy: boolean; error?: Error };
const INITIAL: State<never> = { items: [], found: 0, scanned: 0, cursor: '', more: false, busy: true };

/** @param version reloads the list when it changes. */
export function useMessages<Row>(url: string, live: boolean, version: number) {
  const [state, setState] = useState<State<Row>>(INITIAL);
  const running = useRef<AbortController | null>(null);

  async function read(from: State<Row>, signal: AbortSignal): Promise<void> {
    let { items, found, scanned, cursor } = from;
    for (let wanted = PAGE_MESSAGES; wanted > 0; ) {
      const page = await request<Page<Row>>('GET', withQuery(url, { cursor, limit: wanted }), undefined, signal);
      signal.throwIfAborted();
      items = [...items, ...page.items].slice(-KEPT_MAX);
      found += page.items.length;
      scanned += page.scanned ?? 0;
      cursor = page.cursor;
      const more = page.more ?? cursor !== null;
      wanted = more && !live ? wanted - page.items.length : 0;
      setState({ items, found, scanned, cursor, more, busy: wanted > 0 });
    }
  }

  function start(from: State<Row>): void {
    running.current?.abort();
    running.current = new AbortController();
    const { signal } = running.current;
    const fail = (error: Error): void =>
      setState((before) => (signal.aborted ? before : { ...before, error, busy: false }));
    // Rereading the newest page keeps up with a topic of any speed at a fixed cost.
    const poll = async (): Promise<void> => {
      if (!live || !document.hidden) await read(from, signal).catch(fail);
      if (live && !signal.aborted) setTimeout(poll, LIVE_POLL_MS);
    };
    setState({ ...from, error: undefined, busy: true });
    void poll();
  }

  useEffect(() => {
    start(INITIAL);
    return () => running.current?.abort();
  }, [url, live, version]);

  function stop(): void {
    running.current?.abort();
    setState({ ...state, more: true, busy: false });
  }
  return { ...state, loadMore: () => start(state), stop };
}
