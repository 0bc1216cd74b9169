/** Checks keys and values against the subjects that their topic is bound to. */
import type { SchemaBinding } from '../model/metadata/schemas.ts';
import { FRAME_BYTES, schemaIdOf } from '../records/values/layout.ts';
import type { Validate } from './formats/format.ts';
import { formatOf, type Registry } from './registry.ts';

/** Returns the reason for rejecting the payload, or null. */
type CheckPayload = (payload: Buffer) => string | null;
export type CheckRecord = (record: { readonly key: Buffer | null; readonly value: Buffer | null }) => string | null;

/** Thrown by a check, so that the caller can compile outside the record's time budget and then repeat the check. */
export class NotCompiled extends Error {
  readonly compile: () => unknown;

  constructor(compile: () => unknown) {
    super('the schema is not compiled yet');
    this.compile = compile;
  }
}

/** A version is compiled when the first payload needs it. */
async function subjectCheck(registry: Registry, subject: string, { encoding }: SchemaBinding): Promise<CheckPayload> {
  const versions = new Map<number, Validate>();
  for (const { id, version } of registry.versions(subject)) {
    const schema = registry.schema(id);
    const format = await formatOf(schema);
    // The registry changes in place, so the texts are taken now.
    const source = registry.source(schema);
    let validate: Validate | undefined;
    const compile = (): void => {
      try {
        validate = format.compile(source);
      } catch (error) {
        validate = () => `the schema cannot be compiled: ${(error as Error).message}`;
      }
    };
    versions.set(id, (payload, framed) => {
      if (validate === undefined) throw new NotCompiled(compile);
      const problem = validate(payload, framed);
      return problem && `${subject} version ${version}: ${problem}`;
    });
  }
  const latest = [...versions.values()].at(-1) as Validate;
  return (payload) => {
    const id = schemaIdOf(payload);
    if (encoding === 'plain' || id === null)
      return encoding === 'confluent' ? `${subject}: it does not start with a schema id` : latest(payload, false);

    const validate = versions.get(id);
    const problem = validate
      ? validate(payload.subarray(FRAME_BYTES), true)
      : `${subject}: schema ${id} is not one of its versions`;
    // Plain Avro can also start with a zero byte.
    return problem !== null && encoding === 'auto' && latest(payload, false) === null ? null : problem;
  };
}

/** Null keys and values are valid, so that tombstones can be written. */
export async function compileBinding(registry: Registry, binding: SchemaBinding): Promise<CheckRecord> {
  const compile = async (part: 'key' | 'value'): Promise<CheckRecord> => {
    const checks = await Promise.all(binding[part].map((subject) => subjectCheck(registry, subject, binding)));
    return ({ [part]: payload }) => {
      const problems = payload === null ? [] : checks.flatMap((check) => check(payload) ?? []);
      const isValid = problems.length === 0 || (binding.match === 'any' && problems.length < checks.length);
      return isValid ? null : `the ${part} does not match ${problems.join('; ')}`;
    };
  };
  const [key, value] = await Promise.all([compile('key'), compile('value')]);
  return (record) => key(record) ?? value(record);
}
