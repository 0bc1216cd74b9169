/** What can be undone: the list, and the offer that follows an action. */
import { useEffect, useState } from 'preact/hooks';
import type { Impact } from '../../model/operations/impact.ts';
import { impactLines, progressText } from '../../model/operations/impact-text.ts';
import { showTime } from '../../model/units.ts';
import type { GivenUpUndo, Undoable } from '../../requests/calls/undo.ts';
import { dryRun, onUndoable, path, previewed, request, useApi, withQuery } from '../api.ts';
import { Action } from '../components/action.tsx';
import { Badge, Empty, Links, Page } from '../components/layout.tsx';
import { PagedTable } from '../components/table.tsx';
import { bytes, count, time } from '../format.ts';

const titleOf = ({ action, subject }: Undoable): string => `“${action} ${subject}”`;

/** The undo removes the entry together with this dialog, so `onDone` shows the outcome elsewhere. */
function Undo({ entry, onDone }: { entry: Undoable; onDone: (impact: Impact) => void }) {
  const url = path`/undo/${entry.id}/apply`;
  const connector = entry.action.startsWith('group') && /^plugin\.connector-(.+)/.exec(entry.subject)?.[1];
  return (
    <Action
      label="Undo"
      title={`Undo ${titleOf(entry)}`}
      kind="primary"
      dryRun={() => dryRun('POST', url)}
      run={async () => onDone((await request<{ impact: Impact }>('POST', url, {})).impact)}
    >
      {connector && (
        <>
          Connector <Links to="connectors" names={[connector]} /> must be paused for this, which its page can do.
        </>
      )}
    </Action>
  );
}

const Outcome = ({ impact }: { impact?: Impact }) =>
  impact ? (
    <span role="status">
      <strong>The action was taken back.</strong>
      {impactLines(impact).map((line) => (
        <span key={line}> {line}</span>
      ))}
    </span>
  ) : null;

/** Stays above every page, because a deletion leaves the page of its subject. */
export function UndoOffer() {
  const [{ id, impact }, setOffer] = useState<{ id?: string; impact?: Impact }>({});
  useEffect(() => onUndoable((id) => setOffer({ id })), []);
  const { data } = useApi<{ items: Undoable[] }>(id ? withQuery('/undo', { search: id }) : null, 10_000);
  const entry = data?.items.find((one) => one.id === id);
  if (entry === undefined && impact === undefined) return null;
  return (
    <section class="notice accent with-action" aria-label="Undo">
      {entry ? (
        <span role="status">
          You can take back {titleOf(entry)} until {time(entry.until)}.
        </span>
      ) : (
        <Outcome impact={impact} />
      )}
      {entry && <Undo entry={entry} onDone={(impact) => setOffer({ impact })} />}
      <button type="button" onClick={() => setOffer({})}>
        Dismiss
      </button>
    </section>
  );
}

export function UndoPage() {
  const [impact, setImpact] = useState<Impact>();
  const { keepMs, givenUp = [] } = useApi<{ keepMs: number; givenUp: GivenUpUndo[] }>('/undo?limit=1').data ?? {};
  const actions = (entry: Undoable) => (
    <>
      <Undo entry={entry} onDone={setImpact} />
      <Action
        label="Forget"
        title={`Make ${titleOf(entry)} final`}
        kind="danger"
        {...previewed('DELETE', path`/undo/${entry.id}`)}
      >
        Its space is freed now, and it can no longer be undone.
      </Action>
    </>
  );
  const about = `A deletion, a purge, a reset or a shortened retention can be taken back for ${showTime(keepMs || 1)}, unless the broker needs the room.`;
  return (
    <Page title="Undo" about={keepMs ? about : undefined}>
      {impact && (
        <div class="notice good">
          <Outcome impact={impact} />
        </div>
      )}
      {givenUp.map((entry) => (
        <div key={entry.id} class="notice warn with-action">
          <span>
            {titleOf(entry)} of {time(entry.at)} can no longer be undone, because {entry.reason}.
          </span>
          <Action
            label="Dismiss"
            title={`Dismiss ${titleOf(entry)}`}
            run={() => request('DELETE', path`/undo/${entry.id}`)}
          />
        </div>
      ))}
      <PagedTable<Undoable>
        url="/undo"
        noun="actions"
        rowKey={({ id }) => id}
        empty={
          keepMs === 0 ? (
            <Empty title="Undo is off" command="callboard config set undo.keepMs 1d">
              Every action is final, because undo.keepMs is 0.
            </Empty>
          ) : (
            <Empty title="Nothing that you can undo" />
          )
        }
        columns={[
          ['Action', ({ action }) => action, '', 'action'],
          ['Subject', ({ subject }) => subject, 'code', 'subject'],
          ['User', ({ user }) => user, '', 'user'],
          ['Kept messages', ({ messages }) => count(messages), 'number', 'messages'],
          ['Size', (entry) => bytes(entry.bytes), 'number', 'bytes'],
          ['Time', ({ at }) => time(at), '', 'at'],
          ['Kept until', (one) => (one.isApplying ? <Badge tone="warn">being undone</Badge> : time(one.until))],
          ['Progress', ({ progress }) => progress && progressText(progress)],
          ['', actions, 'actions'],
        ]}
      />
    </Page>
  );
}
