/** A button that opens a dialog to collect input, preview the effect and confirm a change. */
import { useId, useLayoutEffect, useRef, useState } from 'preact/hooks';
import { RequestError, refresh, withoutUndo } from '../api.ts';
import { ImpactPreview, type Previewed } from './impact.tsx';
import { type Content, Problem } from './layout.tsx';

export type Values = Readonly<Record<string, string>>;

export interface Field {
  name: string;
  label: string;
  type?: 'number' | 'password' | 'datetime-local' | 'multiline';
  /** Values, or labels by value. */
  options?: readonly string[] | Values;
  initial?: string | number;
  optional?: boolean;
  help?: string;
  when?: (values: Values) => boolean;
}

interface ActionProps {
  label: string;
  title?: string;
  kind?: 'primary' | 'danger';
  /** Hides the button, and leaves an open dialog open. */
  hidden?: boolean;
  fields?: readonly Field[];
  /** A name that must be typed before the action is allowed. */
  confirm?: string;
  /** The version of the edited object. `opened` keeps the one that the dialog opened with. */
  version?: string;
  /** Must succeed with the current input before the action is allowed. */
  preview?: (values: Values) => Promise<Content>;
  /** Sends the action's request as a dry run. The dialog shows the impact without a further click. */
  dryRun?: (values: Values, opened: Values) => Promise<Previewed>;
  /** A string result is shown as the notice of success. `opened` has the values with which the dialog opened. */
  run: (values: Values, opened: Values) => Promise<unknown>;
  /** Shows the result in the dialog, which stays open until the user closes it. */
  outcome?: (result: unknown) => Content;
  children?: Content;
}

const optionsOf = (options: Field['options'] = []): [string, string][] =>
  Array.isArray(options) ? options.map((value) => [value, value]) : Object.entries(options);

export function Select({
  options,
  onChange,
  ...rest
}: {
  options: Field['options'];
  value: string;
  onChange: (value: string) => void;
  id?: string;
  'aria-label'?: string;
}) {
  return (
    <select {...rest} onChange={(event) => onChange(event.currentTarget.value)}>
      {optionsOf(options).map(([value, label]) => (
        <option key={value} value={value}>
          {label}
        </option>
      ))}
    </select>
  );
}

export function Input({ field, value, onChange }: { field: Field; value: string; onChange: (value: string) => void }) {
  const id = useId();
  const { label, type, options, optional, help } = field;
  const common = {
    id,
    value,
    required: !optional,
    spellcheck: false,
    onInput: (event: Event) => onChange((event.target as HTMLInputElement).value),
  };
  return (
    <div class="field">
      <label for={id}>
        {label}
        {optional && <span class="muted"> (optional)</span>}
      </label>
      {options && <Select id={id} options={options} value={value} onChange={onChange} />}
      {!options &&
        (type === 'multiline' ? <textarea {...common} /> : <input type={type as 'text'} step="any" {...common} />)}
      {help && <small>{help}</small>}
    </div>
  );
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
  version,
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
  const [opened] = useState<Values>({ ...values, ...(version && { version }) });
  const [typed, setTyped] = useState('');
  const [previewed, setPreviewed] = useState<{ values: Values; content: Content }>();
  const [shown, setShown] = useState<Content>();
  const [{ busy, error }, setStatus] = useState<{ busy?: boolean; error?: Error }>({});
  useLayoutEffect(() => dialog.current?.showModal(), []);
  const needsPreview = preview !== undefined && previewed?.values !== values;
  const lacksUndo = error instanceof RequestError && error.code === 'UNDO_UNAVAILABLE';

  async function submit(): Promise<void> {
    if (needsPreview) return setPreviewed({ values, content: await preview(values) });
    const result = await run(values, opened);
    refresh();
    if (outcome !== undefined) return setShown(outcome(result));
    dialog.current?.close();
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
            <button type="button" class="primary" onClick={() => dialog.current?.close()}>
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
        {fields
          .filter(({ when }) => when?.(values) ?? true)
          .map((field) => (
            <Input
              key={field.name}
              field={field}
              value={values[field.name] ?? ''}
              onChange={(value) => setValues((before) => ({ ...before, [field.name]: value }))}
            />
          ))}
        {dryRun && !error && <ImpactPreview values={values} load={(current) => dryRun(current, opened)} />}
        {confirm && (
          <Input field={{ name: 'confirm', label: `Type ${confirm} to confirm` }} value={typed} onChange={setTyped} />
        )}
        {previewed && !needsPreview && <div class="card">{previewed.content}</div>}
        <Problem error={error} />
        <div class="row end">
          <button type="button" onClick={() => dialog.current?.close()}>
            Cancel
          </button>
          <button
            type="submit"
            class={kind === 'danger' ? 'primary danger' : 'primary'}
            disabled={busy || typed !== (confirm ?? '')}
          >
            {needsPreview ? 'Preview' : label.replace(/^Edit$/, 'Save')}
            {lacksUndo && ' without undo'}
          </button>
        </div>
      </form>
    </dialog>
  );
}

export function Action(props: ActionProps) {
  const [open, setOpen] = useState(false);
  return (
    <>
      {!props.hidden && (
        <button type="button" class={props.kind} onClick={() => setOpen(true)}>
          {props.label}
        </button>
      )}
      {open && <Dialog {...props} onClose={() => setOpen(false)} />}
    </>
  );
}
