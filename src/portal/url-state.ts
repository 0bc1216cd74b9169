/** Keeps searches and sort orders in the URL, after the page's path, so that a view can be shared and reloaded. */
import { useCallback, useEffect, useState } from 'preact/hooks';

const CHANGED = 'hashchange';

export function splitHash(): [path: string, parameters: URLSearchParams] {
  const [path = '', ...query] = location.hash.split('?');
  return [path, new URLSearchParams(query.join('?'))];
}

/** A change replaces the history entry, so that Back leaves the page instead of undoing each keystroke. */
export function useUrlState(name: string, byDefault = ''): [value: string, set: (value: string) => void] {
  const read = (): string => splitHash()[1].get(name) ?? byDefault;
  const [, render] = useState(read);
  useEffect(() => {
    const update = (): void => render(read());
    addEventListener(CHANGED, update);
    return () => removeEventListener(CHANGED, update);
  }, [name]);
  const set = useCallback(
    (value: string) => {
      const [path, parameters] = splitHash();
      if (value === (parameters.get(name) ?? byDefault)) return;
      if (value === byDefault) parameters.delete(name);
      else parameters.set(name, value);
      history.replaceState(null, '', `${path || '#/'}${parameters.size > 0 ? `?${parameters}` : ''}`);
      dispatchEvent(new Event(CHANGED));
    },
    [name, byDefault],
  );
  return [read(), set];
}
