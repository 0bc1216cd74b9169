/** Turns the topic names and filters of one client into the broker's: rewrites, `$` prefixes, mappings and rights. */

import { quoteShort, utf8Bytes } from '../../src/base/text.ts';
import { delegationOf } from '../../src/core/access/indirect.ts';
import type { Allowance, Delegation, Principal, Security } from '../../src/model/access/access.ts';
import { failed, ok, type Result } from '../../src/model/faults.ts';
import type { TopicId } from '../../src/model/ids.ts';
import type { ShardMetadata } from '../../src/model/metadata/shared-metadata.ts';
import { isPrefix, keyOf, type Mapping, mappingOf } from '../../src/model/mqtt/mapping.ts';
import type { MqttOptions } from '../../src/model/mqtt/options.ts';
import { expand, type Placeholders, rewrite } from '../../src/model/mqtt/rules.ts';
import { isTooDeep, isTopicName, LEVELS_MAX, OPTION, parseFilter } from '../../src/model/mqtt/topics.ts';
import { STRING_BYTES_MAX } from '../../src/protocols/mqtt/packets.ts';
import { malformed, protocolError, REASON } from '../../src/protocols/mqtt/reasons.ts';
import type { SubscribeCommand } from './contract.ts';
import { authorizeFilter, authorizePublish, holderOf, rightsOn, rightsVersionOf } from './rights.ts';

export interface Destination {
  /** The topic name after rewriting. */
  readonly name: string;
  readonly topic: TopicId;
  /** False for the broker's own topic. */
  readonly isMapped: boolean;
  readonly key: Uint8Array | null;
  readonly delayMs: number;
  /** Only for a delayed message. */
  readonly delegation?: Delegation | undefined;
}

type CheckedFilter = SubscribeCommand['filters'][number];

/** A longer name is not kept between turns. */
const REMEMBERED_CHARS_MAX = 256;

export class ClientPolicy {
  readonly #options: MqttOptions;
  readonly #security: Security;
  readonly #placeholders: Placeholders;
  readonly #metadata: ShardMetadata;
  readonly principal: Principal;
  #mappings: readonly Mapping[] = [];
  /** The last name published to, because most clients repeat it. */
  #lastName = '';
  #last: Result<Destination> | null = null;
  /** The version of the rules under which `#last` was decided, and whether that was checked in this turn. */
  #lastVersion = 0;
  #isLastChecked = false;
  /** `#last` is for a name under a prefix, whether or not the prefix still applies. */
  #isLastPrefixed = false;

  constructor(
    options: MqttOptions,
    security: Security,
    principal: Principal,
    placeholders: Placeholders,
    metadata: ShardMetadata,
  ) {
    this.#metadata = metadata;
    this.#options = options;
    this.#security = security;
    this.#placeholders = placeholders;
    this.principal = principal;
  }

  get client(): string {
    return this.#placeholders.clientid;
  }

  /** Undefined if shares do not apply to the client. */
  get allowance(): Allowance | undefined {
    return this.#security.allowance(this.principal);
  }

  get rightsVersion(): number {
    return rightsVersionOf(this.#security, this.principal);
  }

  remap(mappings: readonly Mapping[]): void {
    this.#mappings = mappings;
    this.#last = null;
  }

  /** Rights can change between turns. Mapped topics are checked again, because their recorded user can change too. */
  endTurn(): void {
    this.#isLastChecked = false;
    if (this.#last?.ok && !this.#isLastPrefixed && this.#lastName.length <= REMEMBERED_CHARS_MAX) return;
    this.#last = null;
    this.#lastName = '';
  }

  /** The topic name of a will after rewriting. The session's coordinator checks the right to it. */
  willName(given: string): Result<string> {
    const name = rewrite(this.#options.rewrite, 'publish', given, this.#placeholders);
    if (name === null || !isTopicName(name) || utf8Bytes(name) > STRING_BYTES_MAX)
      return failed('INVALID_NAME', `${quoteShort(given)} does not give a topic name of at most ${LEVELS_MAX} levels`);
    if (name.startsWith('$delayed/'))
      return failed('INVALID_NAME', 'a delay takes the form $delayed/<seconds>/<topic name>, and only in PUBLISH');
    return ok(name);
  }

  /**
   * A record is named by the prefix that its topic has when it is routed. Until the new mappings arrive, a name under a
   * replaced prefix therefore goes to the default topic, which stores whole names.
   */
  #mappingsFor(name: string): readonly Mapping[] {
    const { topic, prefix } = mappingOf(this.#mappings, name) as Mapping;
    this.#isLastPrefixed = prefix !== '';
    const current = prefix === '' ? prefix : (this.#metadata.topic(topic)?.settings.mqttPrefix ?? '');
    return current === prefix || !isPrefix(current) ? this.#mappings : this.#mappings.slice(-1);
  }

  /** The topic that stores the messages of a name or filter. */
  topicOf(name: string): TopicId | '' {
    return mappingOf(this.#mappings, name)?.topic ?? '';
  }

  destination(given: string): Result<Destination> {
    if (
      this.#last === null ||
      given !== this.#lastName ||
      !(this.#isLastChecked || this.#lastVersion === this.rightsVersion)
    ) {
      this.#last = this.#resolve(given);
      this.#lastName = given;
      this.#lastVersion = this.#security.version;
    }
    this.#isLastChecked = true;
    return this.#last;
  }

  #resolve(given: string): Result<Destination> {
    const delayed = given[0] === '$' ? /^\$delayed\/(\d{1,9})\//.exec(given) : null;
    const name = this.willName(delayed === null ? given : given.slice(delayed[0].length));
    if (!name.ok) return name;
    const mappings = this.#mappingsFor(name.value);
    const denial = authorizePublish(this.#security, this.principal, name.value, mappings);
    if (denial !== null) return { ok: false, fault: denial };
    const mapping = mappingOf(mappings, name.value) as Mapping;
    const destination = {
      name: name.value,
      topic: mapping.topic,
      isMapped: mapping.prefix !== '',
      key: keyOf(mapping, name.value),
      delayMs: Number(delayed?.[1] ?? 0) * 1_000,
    };
    if (delayed === null) return ok(destination);
    const rights = rightsOn('write', name.value, holderOf(mappings, name.value));
    return ok({ ...destination, delegation: delegationOf(this.#security, this.principal, rights) });
  }

  /**
   * Rewrites a filter. The result is empty if a rule cannot be applied.
   * @throws MqttError if the given filter is invalid.
   */
  filter(given: string): string {
    const parsed = parseFilter(given);
    if (parsed === null) throw malformed(`${quoteShort(given)} is not a valid topic filter`);
    const filter = rewrite(this.#options.rewrite, 'subscribe', parsed.filter, this.#placeholders);
    return filter === null ? '' : parsed.prefix + filter;
  }

  subscription(given: string, options: number): CheckedFilter {
    if ((options & OPTION.noLocal) !== 0 && parseFilter(given)?.kind === 'shared')
      throw protocolError('No Local is not allowed on a shared subscription'); // [MQTT-3.8.3-4]
    return this.#checked(this.filter(given), options);
  }

  automaticSubscriptions(): CheckedFilter[] {
    return this.#options.autoSubscribe.map(({ template, options }) =>
      this.#checked(expand(template, this.#placeholders) ?? '', options),
    );
  }

  #checked(filter: string, options: number): CheckedFilter {
    const parsed = parseFilter(filter);
    if (parsed === null || isTooDeep(parsed.filter)) return { filter: '', options, refusal: REASON.filterInvalid };
    const denial = authorizeFilter(this.#security, this.principal, parsed, this.#mappings);
    return { filter, options, refusal: denial === null ? 0 : REASON.notAuthorized };
  }
}
