/** Links to the manual that the node serves. */
import { type ComponentChildren, createContext } from 'preact';
import { useContext } from 'preact/hooks';
import { sectionOfError } from '../../model/manual/error-sections.ts';
import { MANUAL_INDEX, type ManualSection, splitAtCitations, webPathOf } from '../../model/manual/manual.ts';

/** The section of the page that is shown. */
export const PageSection = createContext<ManualSection>(MANUAL_INDEX);

/** Opens in a tab of its own, so that a form keeps what the user has entered. */
export const ManualLink = ({ to, children }: { to: ManualSection; children: ComponentChildren }) => (
  <a class="manual" href={webPathOf(to)} target="_blank" rel="noopener">
    {children}
  </a>
);

/** Shows a text from the node, with a link for each section that it cites. */
export const Cited = ({ text = '' }: { text?: string }) => (
  <>
    {splitAtCitations(text).map((part, index) =>
      index % 2 === 0 ? (
        part
      ) : (
        <ManualLink key={index} to={part as ManualSection}>
          {part}
        </ManualLink>
      ),
    )}
  </>
);

export type ShownError = Error & { readonly code?: string; readonly hint?: string };

/** An error's hint, and a link to the section on its code. */
export function Advice({ error: { code, hint } }: { error: ShownError }) {
  const ofPage = useContext(PageSection);
  return (
    <span>
      <Cited text={hint} /> {code && <ManualLink to={sectionOfError(code) ?? ofPage}>See the manual</ManualLink>}
    </span>
  );
}
