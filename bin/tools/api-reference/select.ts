/** Reduces TypeDoc's model to what a program can use: the exports, and the other types that they mention. */
import {
  type Application,
  Comment,
  CommentTag,
  DeclarationReflection,
  type ProjectReflection,
  ReflectionKind,
  UnknownType,
} from 'typedoc';
import { SIMULATED_FAULTS } from '../../../src/testing/simulation/faults.ts';
import { CONSTRUCTED_BY_PROGRAMS, DESCRIBED_ELSEWHERE, INTERNAL } from './hidden.ts';
import { SUPPORTING_TYPES } from './layout.ts';

/** TypeDoc would spell out every setting, and the tables behind the names of the faults. */
const WRITTEN_TYPES: Readonly<Record<string, string>> = {
  'testing.ClusterOptions.settings': 'Partial<Settings> | ((node: number) => Partial<Settings>)',
  'testing.SimulatedFault': SIMULATED_FAULTS.map((name) => JSON.stringify(name)).join(' | '),
  'testing.TestNode.settings': 'Partial<Settings>',
};

/** The references in these fields of a reflection do not make their targets necessary. */
const UNPRINTED = ['comment', 'inheritedFrom', 'overwrites', 'implementationOf'];

function isHidden(one: DeclarationReflection): boolean {
  const owner = one.parent?.name ?? '';
  if (one.kindOf(ReflectionKind.Constructor)) return !CONSTRUCTED_BY_PROGRAMS.includes(owner);
  if (owner === 'NodeOptions') return one.name !== 'engine';
  return INTERNAL.includes(one.getFullName()) || DESCRIBED_ELSEWHERE.includes(one.name);
}

/** @param exported the ids of the reflections that the entry points export. */
export function selectPublic(app: Application, project: ProjectReflection, exported: ReadonlySet<number>): void {
  for (const one of Object.values(project.reflections)) {
    if (!(one instanceof DeclarationReflection)) continue;
    const written = WRITTEN_TYPES[one.getFullName()];
    if (written !== undefined) one.type = new UnknownType(written);
    if (isHidden(one)) project.removeReflection(one);
    // The members of a base type are listed with each type that extends it.
    delete one.extendedTypes;
    delete one.implementedTypes;
  }
  const declarations = (project.children ?? []).flatMap((module) => module.children ?? []);
  const reached = new Set(declarations.filter(({ id }) => exported.has(id)));
  for (const one of reached) {
    const json = JSON.stringify(app.serializer.toObject(one), (key, value) =>
      UNPRINTED.includes(key) ? undefined : value,
    );
    const targets = [...json.matchAll(/"target":(\d+)/g)].map(([, id]) => Number(id));
    for (const other of declarations) if (targets.includes(other.id)) reached.add(other);
  }
  for (const one of declarations.filter(({ id }) => !exported.has(id))) {
    one.comment ??= new Comment();
    one.comment.blockTags.push(new CommentTag('@group', [{ kind: 'text', text: SUPPORTING_TYPES }]));
    if (!reached.has(one)) project.removeReflection(one);
  }
}
