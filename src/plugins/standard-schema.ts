/** Validation with any library that implements https://standardschema.dev. */
import { UnrecoverableError } from '../client/jobs/unrecoverable.ts';

/** A problem that a {@link StandardSchema} has found. */
export interface SchemaIssue {
  readonly message: string;
  readonly path?: readonly (PropertyKey | { readonly key: PropertyKey })[] | undefined;
}

/** What a {@link StandardSchema} makes of a value. */
export type SchemaResult<T> =
  | { readonly value: T; readonly issues?: undefined }
  | { readonly issues: readonly SchemaIssue[] };

/** The part of https://standardschema.dev that is needed here. Zod, Valibot and ArkType implement it. */
export interface StandardSchema<Output, Input = unknown> {
  readonly '~standard': {
    validate(value: unknown): SchemaResult<Output> | Promise<SchemaResult<Output>>;
    readonly types?: { readonly input: Input; readonly output: Output } | undefined;
  };
}

/** @param root the name of the whole value. */
export const describeIssues = (root: string, issues: readonly SchemaIssue[]): string[] =>
  issues.map(({ path = [], message }) => {
    const names = path.map((step) => String(typeof step === 'object' ? step.key : step));
    return `${[root, ...names].join('.')}: ${message}`;
  });

/**
 * Makes a handler for `on` that checks its input first. An invalid input is refused like an `UnrecoverableError`.
 * @example on: { place: withInput(z.object({ total: z.number() }), (self, order) => { self.state = order; }) }
 */
export function withInput<Self, Input, Output, Result>(
  schema: StandardSchema<Output, Input>,
  handler: (self: Self, input: Output) => Result,
): (self: Self, input: Input) => Result | Promise<Result> {
  if (typeof schema?.['~standard']?.validate !== 'function' || typeof handler !== 'function')
    throw new TypeError('withInput takes a Standard Schema and a handler');
  return (self, input) => {
    const handle = (result: SchemaResult<Output>): Result => {
      if (result.issues === undefined) return handler(self, result.value);
      throw new UnrecoverableError(`invalid ${describeIssues('input', result.issues).join('; ')}`);
    };
    const result = schema['~standard'].validate(input);
    return 'then' in result ? result.then(handle) : handle(result);
  };
}
