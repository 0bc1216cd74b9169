/** The field for each kind of input. It shows what it has understood, and keeps its form from being sent otherwise. */
import { useEffect, useId, useLayoutEffect, useRef, useState } from 'preact/hooks';
import { inexactNumberIn, isJson } from '../../base/json.ts';
import { path, request, withQuery } from '../api.ts';
import { bytes, count, duration, parseDuration, parseSize, time } from '../format.ts';

export type Values = Readonly<Record<string, string>>;

export interface Field {
  name: string;
  label: string;
  type?: 'number' | 'password' | 'multiline' | 'duration' | 'size' | 'time' | 'json';
  /** The list from which the name is picked. A name that is not in it is called new. */
  among?: 'topics' | 'users';
  /** Values, or labels by value. */
  options?: readonly string[] | Values;
  initial?: string | number;
  optional?: boolean;
  help?: string;
  when?: (values: Values) => boolean;
}

const TYPING_PAUSE_MS = 250;
const LISTED = { topics: 20, users: 500 };

const unlessSpecial = (value: number, show: (value: number) => string): string =>
  value < 0 ? 'No limit' : show(value);

/** Each returns what it has understood, or throws. */
const READERS: Partial<Record<string, (text: string) => string>> = {
  duration: (text) => (text === 'auto' ? '' : unlessSpecial(parseDuration(text), duration)),
  size: (text) => unlessSpecial(parseSize(text), (size) => `${bytes(size)} (${count(size)} bytes)`),
  time: (text) => instantOf(text).replace(/T(.{8}).*/, ' $1 UTC'),
  json(text) {
    const problem = isJson(text) ? inexactNumberIn(text) : 'is not valid';
    if (problem !== undefined) throw new Error(`The JSON ${problem}.`);
    return '';
  },
};

export function understand({ type = 'multiline' }: Field, text = ''): { meaning?: string; problem?: string } {
  try {
    return { meaning: text === '' ? '' : READERS[type]?.(text) };
  } catch (error) {
    return { problem: (error as Error).message };
  }
}

/** Looks up a typed name, or several with commas between them. A user who may not read the list gets no help. */
export async function lookUp({ among }: Field, text = ''): Promise<{ choices: string[]; notice?: string }> {
  if (among === undefined || text.includes('*')) return { choices: [] };
  const fresh: string[] = [];
  let choices: string[] = [];
  for (const name of among === 'topics' ? text.split(/[\s,]+/) : [text]) {
    const url = withQuery(`/${among}`, { search: name, limit: LISTED[among] });
    const page = await request<{ items: { name: string }[]; total: number }>('GET', url).catch(() => undefined);
    choices = page?.items.map((item) => item.name) ?? [];
    if (page === undefined || name === '' || choices.includes(name)) continue;
    const isUnknown = () =>
      request('GET', path`/topics/${name}`).then(
        () => false,
        ({ status }) => status === 404,
      );
    if (page.total === choices.length || (among === 'topics' && (await isUnknown()))) fresh.push(name);
  }
  const notice = fresh.map((name) => `“${name}” is a new name: it is not among the ${among}.`).join(' ');
  return { choices, notice: notice || undefined };
}

function useLookUp(field: Field, text: string) {
  const [found, setFound] = useState<{ text?: string; choices: string[]; notice?: string }>({ choices: [] });
  useEffect(() => {
    if (field.among === undefined) return;
    let isCurrent = true;
    const load = () => lookUp(field, text).then((result) => isCurrent && setFound({ ...result, text }));
    const timer = setTimeout(load, TYPING_PAUSE_MS);
    return () => {
      isCurrent = false;
      clearTimeout(timer);
    };
  }, [text, field.among]);
  return { choices: found.choices, notice: found.text === text ? found.notice : undefined };
}

export const optionsOf = (options: Field['options'] = []): [string, string][] =>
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
  const box = useRef<HTMLDivElement>(null);
  const { label, type, options, optional, help, among } = field;
  const { meaning, problem = '' } = understand(field, value);
  const { choices, notice } = useLookUp(field, value);
  useLayoutEffect(() => box.current?.querySelector<HTMLInputElement>('input, textarea')?.setCustomValidity(problem));
  const common = {
    id,
    value,
    required: !optional,
    spellcheck: false,
    'aria-describedby': `${id}-notes`,
    onInput: (event: Event) => onChange((event.target as HTMLInputElement).value),
  };
  const inputType = type === 'time' ? 'datetime-local' : type === 'number' || type === 'password' ? type : 'text';
  return (
    <div class="field" ref={box}>
      <label for={id}>
        {label}
        {optional && <span class="muted"> (optional)</span>}
      </label>
      {options ? (
        <Select id={id} options={options} value={value} onChange={onChange} />
      ) : type === 'multiline' || type === 'json' ? (
        <textarea {...common} />
      ) : (
        <input type={inputType as 'text'} step="any" list={among && `${id}-names`} {...common} />
      )}
      {among && (
        <datalist id={`${id}-names`}>
          {choices.map((name) => (
            <option key={name} value={name} />
          ))}
        </datalist>
      )}
      <small id={`${id}-notes`} aria-live="polite">
        {meaning && <div class="understood">= {meaning}</div>}
        {(problem || notice) && <div class={problem ? 'bad' : 'warn'}>{problem || notice}</div>}
        {help}
      </small>
    </div>
  );
}

/** An instant in UTC. Empty if the text is no time. */
const instantOf = (text: string): string => new Date(text).toJSON() ?? '';
const localTextOf = (instant: string): string => instantOf(instant) && time(Date.parse(instant)).replace(' ', 'T');

/** A time in a toolbar. It is typed in the user's time zone, and its value is an instant, which a link can share. */
export function TimeInput(props: {
  label: string;
  value: string;
  name?: string;
  onChange?: (instant: string) => void;
}) {
  const { label, value, name, onChange } = props;
  const [typed, setTyped] = useState({ text: '', instant: '' });
  useLayoutEffect(() => {
    if (value !== typed.instant) setTyped({ text: localTextOf(value), instant: instantOf(value) });
  }, [value]);
  function change({ value: text }: HTMLInputElement): void {
    setTyped({ text, instant: instantOf(text) });
    onChange?.(instantOf(text));
  }
  return (
    <>
      <input
        type="datetime-local"
        step={1}
        aria-label={label}
        value={typed.text}
        onInput={(event) => change(event.currentTarget)}
      />
      {name && <input type="hidden" name={name} value={typed.instant} />}
    </>
  );
}
