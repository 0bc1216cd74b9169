/** Shows in a dialog what its action would do to messages and their consumers. */

import { useEffect, useRef, useState } from 'preact/hooks';
import type { Impact } from '../../model/operations/impact.ts';
import { impactLines } from '../../model/operations/impact-text.ts';
import { Advice, Cited, type ShownError } from './manual.tsx';

/** The response of a dry run. Null if the input changes nothing that has an impact. */
export type Previewed = { readonly impact?: Impact } | null;

/** Typing in a field causes one dry run, and not one for each key. */
const TYPING_PAUSE_MS = 300;

export const ImpactLines = ({ impact }: { impact: Impact }) => (
  <section class="impact" aria-label="Impact">
    {impactLines(impact).map((line) => (
      <p key={line}>{line}</p>
    ))}
  </section>
);

/** Runs `load` at once, and again when `values` change. A failure is shown, but does not block the action. */
export function ImpactPreview<Values>({
  values,
  load,
}: {
  values: Values;
  load: (values: Values) => Promise<Previewed>;
}) {
  const [state, setState] = useState<{ values: Values; impact?: Impact; error?: ShownError }>();
  const opened = useRef(values);
  useEffect(() => {
    let isCurrent = true;
    const preview = async (): Promise<void> => {
      try {
        const impact = (await load(values))?.impact;
        if (isCurrent) setState({ values, impact });
      } catch (error) {
        if (isCurrent) setState({ values, error: error as Error });
      }
    };
    const timer = setTimeout(preview, values === opened.current ? 0 : TYPING_PAUSE_MS);
    return () => {
      isCurrent = false;
      clearTimeout(timer);
    };
  }, [values]);

  if (state?.values !== values) return <p class="impact muted">Checking what this would do…</p>;
  if (state.error)
    return (
      <p class="notice warn">
        The dry run failed: <Cited text={state.error.message} /> <Advice error={state.error} />
      </p>
    );
  return state.impact ? <ImpactLines impact={state.impact} /> : null;
}
