/** The building blocks of a page. */
import type { ComponentChildren } from 'preact';
import { useContext, useEffect } from 'preact/hooks';
import { useCaller } from '../caller.ts';
import { count } from '../format.ts';
import { Icon } from './icon.tsx';
import { Advice, Cited, ManualLink, PageSection, type ShownError } from './manual.tsx';

export type Content = ComponentChildren;
export type Tone = 'good' | 'warn' | 'bad' | 'accent';

interface PageProps {
  title: string;
  about?: Content;
  parent?: [title: string, href: string];
  actions?: Content;
  error?: Error;
  children?: Content;
}

export function Page({ title, about, parent, actions, error, children }: PageProps) {
  useEffect(() => {
    document.title = `${title} · Callboard`;
  }, [title]);
  return (
    <>
      <header class="page-header">
        <div>
          {parent && <a href={parent[1]}>‹ {parent[0]}</a>}
          <h1>{title}</h1>
          {about && <p>{about}</p>}
        </div>
        <div class="row">
          {actions}
          <ManualLink to={useContext(PageSection)}>
            <Icon name="help" />
            Help
          </ManualLink>
        </div>
      </header>
      <Problem error={error} />
      {children}
    </>
  );
}

export const Card = ({ title, actions, children }: { title?: Content; actions?: Content; children: Content }) => (
  <section class="card">
    {title && (
      <header>
        <h2>{title}</h2>
        <div class="row">{actions}</div>
      </header>
    )}
    {children}
  </section>
);

export const Stats = ({ children }: { children: Content }) => <dl class="stats">{children}</dl>;

export const Stat = ({ label, value, note }: { label: string; value: Content; note?: Content }) => (
  <div>
    <dt>{label}</dt>
    <dd>
      {value}
      {note && <small>{note}</small>}
    </dd>
  </div>
);

export const Badge = ({ tone, children }: { tone?: Tone; children: Content }) => (
  <span class={`badge ${tone ?? ''}`}>{children}</span>
);

/** @param value from 0 to 1. */
export const Bar = ({ value, tone = 'accent', children }: { value: number; tone?: Tone; children?: Content }) => (
  <span class="bar">
    <span class={tone}>
      <span style={{ width: `${100 * Math.min(1, value || 0)}%` }} />
    </span>
    {children}
  </span>
);

export const Empty = ({ title, command, children }: { title: string; command?: string; children?: Content }) => (
  <div class="empty">
    <Icon name="tray" />
    <h2>{title}</h2>
    {children && <p>{children}</p>}
    {command && <pre>{command}</pre>}
  </div>
);

/** For a list that rights filter: only an administrator can be told that there is nothing at all. */
export const EmptyList = ({ of, command, children }: { of: string; command?: string; children?: Content }) =>
  useCaller().administers ? (
    <Empty title={`No ${of}`} command={command}>
      {children}
    </Empty>
  ) : (
    <Empty title={`No ${of} that you may see`}>{children}</Empty>
  );

export const Problem = ({ error }: { error?: ShownError }) =>
  error ? (
    <div class="notice bad" role="alert">
      <strong>
        <Cited text={error.message} />
      </strong>{' '}
      <Advice error={error} />
    </div>
  ) : null;

/** Stands in for data that has not loaded. */
export const Pending = ({ error }: { error?: Error }) =>
  error ? (
    <Problem error={error} />
  ) : (
    <p class="loading" role="status">
      Loading…
    </p>
  );

/** Shows the panel whose name is in the URL, or else the first. */
export function Tabs({
  base,
  current,
  panels,
  counts,
}: {
  base: string;
  current: string;
  panels: Record<string, Content>;
  counts?: Record<string, number | undefined>;
}) {
  const slug = (name: string): string => name.toLowerCase().replaceAll(' ', '-');
  const names = Object.keys(panels);
  const shown = names.find((name) => slug(name) === current) ?? names[0] ?? '';
  return (
    <>
      <nav class="tabs" aria-label="Sections">
        {names.map((name) => (
          <a key={name} href={`${base}/${slug(name)}`} aria-current={name === shown && 'page'}>
            {name} {counts?.[name] !== undefined && <Badge>{count(counts[name])}</Badge>}
          </a>
        ))}
      </nav>
      <div key={shown} class="stack">
        {panels[shown]}
      </div>
    </>
  );
}

export const Facts = ({ of }: { of: readonly (readonly [string, Content])[] }) => (
  <dl class="facts">
    {of.flatMap(([name, value], index) => [<dt key={`name ${index}`}>{name}</dt>, <dd key={index}>{value}</dd>])}
  </dl>
);

/** Links to the detail pages of the first few names. */
export const Links = ({ to, names }: { to: string; names: readonly string[] }) => (
  <span class="links">
    {names.slice(0, 4).map((name) => (
      <a key={name} href={`#/${to}/${encodeURIComponent(name)}`} title={name}>
        {name}
      </a>
    ))}
    {names.length > 4 && `and ${names.length - 4} more`}
  </span>
);
