/** A button that opens a dialog to collect input, preview the effect and confirm a change. */
import { createContext } from 'preact';
import { useContext, useLayoutEffect, useRef, useState } from 'preact/hooks';
import { RequestError, refresh, withoutUndo } from '../api.ts';
import { type Field, Input, lookUp, optionsOf, understand, type Values } from './field.tsx';
import { ImpactPreview, type Previewed } from './impact.tsx';
import { type Content, Problem } from './layout.tsx';

export { type Field, Input, Select, type Values } from './field.tsx';

interface ActionProps {
  label: string;
  title?: string;
  kind?: 'primary' | 'danger';
  fields?: readonly Field[];
  /** A name that must be typed before the action is allowed. */
  confirm?: string;
  /** Must succeed with the current input before the action is allowed. */
  preview?: (values: Values) => Promise<Content>;
  /** Sends the action's request as a dry run. The dialog shows the impact without a further click. */
  dryRun?: (values: Values) => Promise<Previewed>;
  /** A string result is shown as the notice of success. */
  run: (values: Values) => Promise<unknown>;
  /** Shows the result in the dialog, which stays open until the user closes it. */
  outcome?: (result: unknown) => Content;
  children?: Content;
}

function toast(text: string): void {
  document.querySelector('.toast')?.remove();
  const element = Object.assign(document.createElement('output'), { className: 'toast', textContent: text });
  document.body.append(element);
  setTimeout(() => element.remove(), 4_000);
}

function Dialog({
  label,
  title = label,
  kind,
  fields = [],
  confirm,
  preview,
  dryRun,
  run,
  outcome,
  children,
  onClose,
}: ActionProps & { onClose: () => void }) {
  const dialog = useRef<HTMLDialogElement>(null);
  const [values, setValues] = useState<Values>(() =>
    Object.fromEntries(
      fields.map(({ name, initial, options }) => [name, String(initial ?? optionsOf(options)[0]?.[0] ?? '')]),
    ),
  );
  const [typed, setTyped] = useState('');
  const [previewed, setPreviewed] = useState<{ values: Values; content: Content }>();
  const [shown, setShown] = useState<Content>();
  const [{ busy, error }, setStatus] = useState<{ busy?: boolean; error?: Error }>({});
  useLayoutEffect(() => dialog.current?.showModal(), []);
  const [newNames, setNewNames] = useState<{ values: Values; notices: string[] }>();
  const visible = fields.filter(({ when }) => when?.(values) ?? true);
  const isUnderstood = visible.every((field) => !understand(field, values[field.name]).problem);
  const hasWarned = newNames?.values === values;
  const needsPreview = preview !== undefined && previewed?.values !== values;
  const lacksUndo = error instanceof RequestError && error.code === 'UNDO_UNAVAILABLE';

  // The `close` event comes later, and by then the user may have opened the next dialog.
  function close(): void {
    dialog.current?.close();
    onClose();
  }
  async function submit(): Promise<void> {
    if (needsPreview) return setPreviewed({ values, content: await preview(values) });
    const found = await Promise.all(visible.map((field) => lookUp(field, values[field.name])));
    const notices = found.flatMap(({ notice }) => notice ?? []);
    if (notices.length > 0 && !hasWarned) return setNewNames({ values, notices });
    const result = await run(values);
    refresh();
    if (outcome !== undefined) return setShown(outcome(result));
    close();
    toast(typeof result === 'string' ? result : `${title}: done`);
  }
  function onSubmit(event: Event): void {
    event.preventDefault();
    setStatus({ busy: true });
    (lacksUndo ? withoutUndo(submit) : submit()).then(
      () => setStatus({}),
      (error) => setStatus({ error }),
    );
  }

  if (shown !== undefined)
    return (
      <dialog ref={dialog} aria-label={title} onClose={onClose}>
        <div class="stack">
          <h2>{title}</h2>
          {shown}
          <div class="row end">
            <button type="button" class="primary" onClick={close}>
              Close
            </button>
          </div>
        </div>
      </dialog>
    );
  return (
    <dialog ref={dialog} aria-label={title} onClose={onClose}>
      <form class="stack" onSubmit={onSubmit}>
        <h2>{title}</h2>
        {children && <p class="muted">{children}</p>}
        {visible.map((field) => (
          <Input
            key={field.name}
            field={field}
            value={values[field.name] ?? ''}
            onChange={(value) => setValues((before) => ({ ...before, [field.name]: value }))}
          />
        ))}
        {dryRun && !error && isUnderstood && <ImpactPreview values={values} load={dryRun} />}
        {confirm && (
          <Input field={{ name: 'confirm', label: `Type ${confirm} to confirm` }} value={typed} onChange={setTyped} />
        )}
        {previewed && !needsPreview && <div class="card">{previewed.content}</div>}
        {hasWarned && (
          <p class="notice warn" role="status">
            {newNames.notices.join(' ')} Correct it, or confirm again to use it.
          </p>
        )}
        <Problem error={error} />
        <div class="row end">
          <button type="button" onClick={close}>
            Cancel
          </button>
          <button
            type="submit"
            class={kind === 'danger' ? 'primary danger' : 'primary'}
            disabled={busy || typed !== (confirm ?? '')}
          >
            {needsPreview ? 'Preview' : label.replace(/^Edit$/, 'Save')}
            {hasWarned && ' anyway'}
            {lacksUndo && ' without undo'}
          </button>
        </div>
      </form>
    </dialog>
  );
}

const OpenDialog = createContext<(props: ActionProps) => void>(() => {});

/**
 * Holds the open dialog, with the props that its button had when it was clicked. A refresh of the page can therefore neither
 * close the dialog nor change its action or object. It closes when the user leaves the page.
 */
export function DialogHost({ page, children }: { page: string; children: Content }) {
  const [open, setOpen] = useState<ActionProps>();
  useLayoutEffect(() => setOpen(undefined), [page]);
  return (
    <OpenDialog.Provider value={setOpen}>
      {children}
      {open && <Dialog key={open} {...open} onClose={() => setOpen((now) => (now === open ? undefined : now))} />}
    </OpenDialog.Provider>
  );
}

export function Action(props: ActionProps) {
  const open = useContext(OpenDialog);
  return (
    <button type="button" class={props.kind} aria-haspopup="dialog" onClick={() => open({ ...props })}>
      {props.label}
    </button>
  );
}
