/** The public surface as data, and the changes to it that break users. */

/**
 * Facts by owner and member, such as `{ 'callboard pub': { '--acks': ['choice all', 'default all'] } }`. An owner is a
 * command, a type, a route's body or a table of settings.
 */
export type Surface = Record<string, Record<string, string[]>>;

/** Marks a member that users must supply. It is the only fact that may be dropped, and the only one that may not be added. */
export const REQUIRED = 'required';

/** Adds a member, or more facts to it. Facts that are not strings are left out. */
export function add(surface: Surface, owner: string, member: string, ...facts: (string | false | undefined)[]): void {
  const members = surface[owner] ?? {};
  const all = [...(factsOf(members, member) ?? []), ...facts.filter((fact) => typeof fact === 'string')];
  members[member] = [...new Set(all)].sort();
  surface[owner] = members;
}

/** A member may have a name that every object inherits, such as `toString`. */
const factsOf = (members: Surface[string], member: string): string[] | undefined =>
  Object.hasOwn(members, member) ? members[member] : undefined;

export const defaultFact = (value: unknown): string =>
  `default ${typeof value === 'string' && value !== '' ? value : (JSON.stringify(value) ?? 'unset')}`;

/** The ways in which help texts and doc comments state a default, with the most exact first. */
const DEFAULT_PHRASES = [
  /\(default:? ([^)]+)\)/,
  /(\S+)(?:, the default\b| by default$)/,
  /(?:^Default:?(?= [\d`])|^default:?|\b[Dd]efault:|\b[Dd]efaults to|The default is|\b[Bb]y default) (.+)/,
];

/** Extracts only the clause about the default, so that the rest of a description can be reworded. */
export function documentedDefault(description: string): string | undefined {
  const clauses = description.replace(/\s+/g, ' ').split(/[.;](?![^(]*\))(?: |$)/);
  const value = DEFAULT_PHRASES.flatMap((phrase) => clauses.flatMap((clause) => phrase.exec(clause)?.[1] ?? []))[0];
  return value && defaultFact(value.replaceAll('`', '').replace(/, (which|as|so) .*/, ''));
}

/** Describes each removal, changed default and new requirement. Other additions are compatible. */
export function breakingChanges(recorded: Surface, current: Surface): string[] {
  return Object.entries(recorded).flatMap(([owner, before]) => {
    const after = current[owner];
    if (after === undefined) return [`${owner} was removed`];
    return Object.keys({ ...before, ...after }).flatMap((member) =>
      memberChanges(factsOf(before, member), factsOf(after, member)).map((change) => `${owner}: ${member} ${change}`),
    );
  });
}

function memberChanges(before: readonly string[] = [], after?: readonly string[]): string[] {
  if (after === undefined) return ['was removed'];
  const isDefault = (fact: string): boolean => fact.startsWith('default ');
  const newDefault = after.find((fact) => isDefault(fact) && !before.includes(fact));
  const changes = before
    .filter((fact) => fact !== REQUIRED && !after.includes(fact))
    .map((fact) => (isDefault(fact) && newDefault ? `changed from "${fact}" to "${newDefault}"` : `lost "${fact}"`));
  return after.includes(REQUIRED) && !before.includes(REQUIRED) ? [...changes, 'is now required'] : changes;
}
