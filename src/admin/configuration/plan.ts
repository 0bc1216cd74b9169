/** What the sections of a configuration share: the cluster, and the plan that they add their steps and problems to. */

import { isDeepStrictEqual } from 'node:util';
import { appNameOf } from '../../model/budgets/app.ts';
import type { Change } from '../../model/operations/configuration.ts';
import type { QueueSettings } from '../../model/queues/queue.ts';
import type { Topic } from '../../model/topics/topic.ts';
import type { ReplyOf, RequestOf } from '../../requests/request.ts';
import { Registry } from '../../schemas/registry.ts';
import type { Api } from '../api.ts';
import type { Session } from '../session.ts';
import { type Entry, Problem } from './entry.ts';

export type { Change };

export type Loss = Pick<Change, 'destroys' | 'byOmission' | 'dropsUnfinished' | 'impact'>;

export interface Step {
  readonly changes: readonly Change[];
  run(): Promise<unknown>;
}

export interface Cluster {
  readonly api: Api;
  readonly session: Session;
  /** The app whose own file this is. Without it, the file is the platform's, and the session an administrator's. */
  readonly app?: string | undefined;
}

/** Whether an export has the topic, queue or subject. */
export const isExported = ({ app }: Cluster, name: string): boolean => app === undefined || appNameOf(name) === app;

export interface Section {
  /** The section's value in an export, in a fixed order and without defaults. */
  read(cluster: Cluster, withPasswords: boolean): Promise<unknown>;
  /** Validates the section and adds its steps. It changes nothing. */
  plan(entry: Entry, plan: Plan): Promise<void>;
}

const PROBLEMS_MAX = 50;

export class Plan implements Cluster {
  readonly api: Api;
  readonly session: Session;
  readonly app: string | undefined;
  /** How long the passwords that the file replaces stay valid. */
  readonly graceMs: number;
  /** Whether what the file lacks is deleted or reset, within the sections that it has. */
  readonly prunes: boolean;
  /** The sections of the file. */
  readonly sections: ReadonlySet<string>;
  /** The apps of the file, those that will exist, and those together with the pruned ones. */
  readonly apps: Readonly<Record<'listed' | 'remaining' | 'all', ReadonlySet<string>>>;
  readonly problems: Problem[] = [];
  /** The topics that exist now. */
  readonly storedTopics = new Map<string, Topic>();
  /** The topics that will exist, as far as the caller may know them. */
  readonly topics = new Set<string>();
  /** The topics of the file, as they will be. */
  readonly listedTopics = new Map<string, Topic>();
  /** The settings of the queues and share groups, as they will be. */
  readonly queues = new Map<string, Partial<QueueSettings>>();
  /** A copy of the registry with the planned changes. */
  readonly registry = new Registry();
  readonly steps: Step[] = [];
  /** These run after all other steps, because they take rights away that those may need. */
  readonly lastSteps: Step[] = [];
  /** Each adds the deletions of a section. They are called in reverse, so that nothing is deleted before its users. */
  readonly removals: (() => Promise<void> | void)[] = [];

  constructor(cluster: Cluster, facts: Pick<Plan, 'prunes' | 'graceMs' | 'sections' | 'apps'>) {
    this.api = cluster.api;
    this.session = cluster.session;
    this.app = cluster.app;
    this.graceMs = facts.graceMs;
    this.prunes = facts.prunes;
    this.sections = facts.sections;
    this.apps = facts.apps;
  }

  /** Whether a topic, queue or subject is this file's. The platform's file leaves those of the remaining apps to them. */
  covers(name: string): boolean {
    return this.app === undefined ? !this.apps.remaining.has(appNameOf(name)) : appNameOf(name) === this.app;
  }

  /** Whether the object is deleted if the file lacks it, and loses the settings that its entry omits. */
  prunesAt(name: string): boolean {
    return this.prunes && this.covers(name);
  }

  /** In an app's file, refuses a name outside the app. Call it before any look at the object, so that no error reveals it. */
  async requireOwn(entry: Entry, name: string, shown = name): Promise<void> {
    if (this.app === undefined) return;
    if (!this.covers(name))
      entry.refuse(`${shown} is outside the app ${this.app}, whose names start with "${this.app}."`);
    await entry.check(() => this.session.require('alterConfigs', { type: 'topic', name }));
  }

  /** Has the broker check a change. An app's change is checked with the caller's rights, which hide the other apps. */
  validate<R extends RequestOf<'alterTopic' | 'defineQueue'>>(request: R): Promise<ReplyOf<R['call']>> {
    const validation: R = { ...request, validateOnly: true };
    return this.app === undefined ? this.api.broker.call(validation) : this.session.call(validation);
  }

  /** A `change` without details is left out. */
  add(action: Change['action'], kind: string, name: string, details: string[], run: Step['run'], isLast = false): void {
    if (action === 'change' && details.length === 0) return;
    (isLast ? this.lastSteps : this.steps).push({ changes: [{ action, kind, name, details }], run });
  }

  /** Marks the change that was added last. */
  destroys(loss: Loss): void {
    const step = this.steps.pop() as Step;
    this.steps.push({ ...step, changes: step.changes.map((change) => ({ ...change, ...loss })) });
  }

  onPrune(remove: () => Promise<void> | void): void {
    if (this.prunes) this.removals.unshift(remove);
  }

  /** Records a problem, so that one run reports several. */
  async attempt(work: () => Promise<void> | void): Promise<void> {
    try {
      if (this.problems.length < PROBLEMS_MAX) await work();
    } catch (error) {
      if (!(error instanceof Problem)) throw error;
      this.problems.push(error);
    }
  }

  /**
   * Plans each item of a list, and returns their identities.
   * @param take calls `claim` with the item's identity, which refuses a second item with the same one.
   */
  async each(
    list: Entry,
    take: (item: Entry, claim: (identity: string) => void) => Promise<void> | void,
  ): Promise<Set<string>> {
    const identities = new Set<string>();
    for (const item of list.items())
      await this.attempt(() =>
        take(item, (identity) => {
          if (identities.has(identity)) item.refuse('is listed twice');
          identities.add(identity);
        }),
      );
    return identities;
  }
}

const shown = (value: unknown): string => (typeof value === 'string' && value !== '' ? value : JSON.stringify(value));

/** Describes the fields of `after` that differ. Without `before`, it lists them all. */
export function differences(before: object | undefined, after: object): string[] {
  return Object.entries(after).flatMap(([name, value]) => {
    const old = before && Reflect.get(before, name);
    if (isDeepStrictEqual(old, value)) return [];
    const [from, to] = [old, value].map((one) => (one === undefined ? '(default)' : shown(one)));
    return before === undefined ? `${name}: ${to}` : `${name}: ${from} -> ${to}`;
  });
}

const isEmpty = (value: unknown): boolean =>
  value === undefined || (typeof value === 'object' && value !== null && Object.keys(value).length === 0);

/** Leaves out the fields that are empty or have their default. */
export function compact<T extends object>(value: T, defaults: object = {}): Partial<T> {
  const kept = Object.entries(value).filter(
    ([name, field]) => !isEmpty(field) && !isDeepStrictEqual(field, Reflect.get(defaults, name)),
  );
  return Object.fromEntries(kept) as Partial<T>;
}

/** Sorts by code units, so that the order is the same in every locale. */
export function sortedBy<T>(items: readonly T[], keyOf: (item: T) => string): T[] {
  return items
    .map((item) => ({ item, key: keyOf(item) }))
    .sort((a, b) => Number(a.key > b.key) - Number(a.key < b.key))
    .map(({ item }) => item);
}

export const sortedFields = <T extends object>(value: T): T =>
  Object.fromEntries(sortedBy(Object.entries(value), ([name]) => name)) as T;
