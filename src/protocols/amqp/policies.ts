/** Validates policies, finds those of a queue or exchange, and merges them with its arguments by RabbitMQ's rules. */
import type { Principal } from '../../model/access/access.ts';
import type { Arguments, Policy } from '../../model/amqp/management.ts';
import { compilePattern, safePattern } from '../../model/safe-pattern.ts';
import { appliesToQueue, exchangeArguments, policyArguments, type QueueArguments } from './arguments.ts';
import { AmqpError } from './errors.ts';
import { checkShort, tableFromJson } from './json.ts';

/** Part of the storage format. */
export interface StoredPolicy extends Policy {
  /** The user whose rights its dead letters and alternate exchanges need. */
  readonly runAs?: Principal;
}

/** The lowest value wins, of the queue's argument and both policies. Only these are allowed in an operator policy. */
const LIMITS = ['expires', 'message-ttl', 'max-length', 'max-length-bytes', 'delivery-limit', 'max-age'];
/** The queue's own argument wins. */
const OTHERS = [
  'overflow',
  'dead-letter-exchange',
  'dead-letter-routing-key',
  'dead-letter-strategy',
  'consumer-timeout',
  'protected',
];
/** They tune RabbitMQ's storage or placement, and promise nothing. */
const HINT =
  /^(ha-[a-z-]+|queue-(mode|version|leader-locator|master-locator)|max-in-memory-(length|bytes)|stream-(max-segment|filter)-size-bytes)$/;
/** As in RabbitMQ, a policy with such a key does not apply to that type of queue at all. */
const UNSUPPORTED: Readonly<Record<string, RegExp>> = {
  classic: /^(max-age|stream-max-segment-size-bytes|delivery-limit|dead-letter-strategy|max-in-memory-.*)$/,
  quorum: /^(max-age|stream-max-segment-size-bytes|queue-mode|queue-master-locator|ha-.*)$/,
  stream:
    /^(expires|message-ttl|max-length|overflow|delivery-limit|queue-mode|queue-master-locator|(dead-letter|max-in-memory|ha)-.*)$/,
};
export const POLICIES_MAX = 5_000;
const DEFINITION_CHARS_MAX = 1_000;

interface Compiled {
  readonly policy: StoredPolicy;
  readonly pattern: RegExp;
  /** `exchange`, and the types of queues. */
  readonly kinds: readonly string[];
  readonly args: QueueArguments;
  readonly alternate: string | undefined;
}

/** The policies that govern a queue or exchange. */
export interface Governors {
  readonly ordinary: Compiled | undefined;
  readonly operator: Compiled | undefined;
}

const invalid = (detail: string): AmqpError => new AmqpError('PRECONDITION_FAILED', detail);

function parsed({ name, definition }: Policy): Pick<Compiled, 'args' | 'alternate'> {
  const known = Object.entries(definition).filter(([key]) => LIMITS.includes(key) || OTHERS.includes(key));
  const subject = `policy '${name}'`;
  return {
    args: policyArguments(tableFromJson(Object.fromEntries(known.map(([key, value]) => [`x-${key}`, value]))), subject),
    alternate: exchangeArguments('direct', tableFromJson(definition), subject)['alternate-exchange'],
  };
}

/** @throws AmqpError if a part of the policy could not be honoured. */
export function checkPolicy(policy: Policy): void {
  const { name, operator, definition, applyTo } = policy;
  const allowed = operator ? [...LIMITS, 'overflow'] : [...LIMITS, ...OTHERS, 'alternate-exchange'];
  const unknown = Object.keys(definition).find((key) => !allowed.includes(key) && !HINT.test(key));
  const pattern = safePattern(policy.pattern);
  if (checkShort('the name of a policy', name) === '') throw invalid('a policy needs a name');
  if (unknown !== undefined) throw invalid(`policy key '${unknown}' is not supported; use ${allowed.join(', ')}`);
  if (Object.keys(definition).length === 0 || JSON.stringify(definition).length > DEFINITION_CHARS_MAX)
    throw invalid(`the definition of a policy must have a key, and at most ${DEFINITION_CHARS_MAX} characters`);
  if (operator && (applyTo === 'exchanges' || applyTo === 'all'))
    throw invalid('an operator policy applies only to queues');
  if (!pattern.ok) throw invalid(pattern.fault.message);
  parsed(policy);
}

/** A negative delivery limit is none. */
const lower = (a: number, b: number): number => (a < 0 || b < 0 ? Math.max(a, b) : Math.min(a, b));

export function withPolicies(declared: QueueArguments, { ordinary, operator }: Governors): QueueArguments {
  if (ordinary === undefined && operator === undefined) return declared;
  const merged: Record<string, unknown> = { ...declared };
  const type = declared['x-queue-type'] ?? 'classic';
  for (const governor of [ordinary, operator])
    for (const [key, value] of Object.entries(governor?.args ?? {})) {
      if (!appliesToQueue(type, key)) continue;
      if (merged[key] === undefined || (governor === operator && key === 'x-overflow' && !(key in declared)))
        merged[key] = value;
      else if (LIMITS.includes(key.slice(2))) merged[key] = lower(merged[key] as number, value as number);
    }
  return merged;
}

export function effectiveDefinition({ ordinary, operator }: Governors): Arguments {
  const merged = { ...ordinary?.policy.definition };
  for (const [key, value] of Object.entries(operator?.policy.definition ?? {})) {
    const own = merged[key];
    merged[key] = typeof own === 'number' && typeof value === 'number' ? lower(own, value) : value;
  }
  return merged;
}

const TARGETS: Readonly<Record<string, readonly Policy['applyTo'][]>> = {
  exchange: ['all', 'exchanges'],
  classic: ['all', 'queues', 'classic_queues'],
  quorum: ['all', 'queues', 'quorum_queues'],
  stream: ['all', 'queues', 'streams'],
};

const kindsOf = ({ applyTo, definition }: Policy): string[] =>
  Object.keys(TARGETS).filter(
    (kind) => TARGETS[kind]?.includes(applyTo) && !Object.keys(definition).some((key) => UNSUPPORTED[kind]?.test(key)),
  );

/** The policies of a virtual host, the highest priority first. Between equals, the name decides. */
export class Policies {
  readonly #all: readonly Compiled[];

  constructor(all: readonly Compiled[] = []) {
    this.#all = all;
  }

  get all(): StoredPolicy[] {
    return this.#all.map(({ policy }) => policy);
  }

  get(name: string, operator: boolean): StoredPolicy | undefined {
    return this.#all.find(({ policy }) => policy.name === name && policy.operator === operator)?.policy;
  }

  /** @param policy checked before; null deletes it. */
  with(name: string, operator: boolean, policy: StoredPolicy | null): Policies {
    const others = this.#all.filter((one) => one.policy.name !== name || one.policy.operator !== operator);
    if (policy === null) return new Policies(others);
    const all = [
      ...others,
      { policy, pattern: compilePattern(policy.pattern), kinds: kindsOf(policy), ...parsed(policy) },
    ];
    return new Policies(
      all.sort(({ policy: a }, { policy: b }) => b.priority - a.priority || (a.name < b.name ? -1 : 1)),
    );
  }

  /** Unlike other keys, `protected` is not hidden by a policy of a higher priority that does not name it. */
  protectionOf(kind: string, name: string): boolean | undefined {
    return this.#all.find(
      ({ args, kinds, pattern }) => 'x-protected' in args && kinds.includes(kind) && pattern.test(name),
    )?.args['x-protected'];
  }

  /** @param kind `exchange`, or the type of a queue. */
  of(kind: string, name: string): Governors {
    const find = (operator: boolean): Compiled | undefined =>
      this.#all.find(
        ({ policy, pattern, kinds }) => policy.operator === operator && kinds.includes(kind) && pattern.test(name),
      );
    return { ordinary: find(false), operator: find(true) };
  }
}
