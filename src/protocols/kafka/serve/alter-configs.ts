/** AlterConfigs and IncrementalAlterConfigs, for topics, groups and the broker's topic defaults, live settings and throttles. */
import { type Fault, failed, ok, type Result } from '../../../model/faults.ts';
import type { GroupSettingsChange } from '../../../model/groups/group-settings.ts';
import type { SettingChange } from '../../../model/metadata/live-settings.ts';
import type { MoveThrottle } from '../../../model/metadata/throttles.ts';
import type { DefaultsChange } from '../../../model/topics/topic-defaults.ts';
import type { RequestOf } from '../../../requests/request.ts';
import { resourceTypes } from '../broker-constants.ts';
import { alterConfigs } from '../calls/alter-configs.ts';
import { type IncrementalAlterConfigsRequest, incrementalAlterConfigs } from '../calls/incremental-alter-configs.ts';
import type { ResponseOf } from '../codec/call.ts';
import { splitList } from '../config/config-values.ts';
import { type ConfigEntry, configNames, configValue, type ParsedSettings, settingsOf } from '../config/configs.ts';
import {
  askDefaults,
  type Defaults,
  defaultsChangeOf,
  defaultValue,
  nodeConfigNames,
  scopeOf,
} from '../config/default-configs.ts';
import { groupChangeOf, groupConfigNames } from '../config/group-configs.ts';
import { loggerChangesOf, settingChangesOf, settingConfigNames } from '../config/setting-configs.ts';
import { shareChangeOf } from '../config/share-configs.ts';
import { throttleChangeOf, throttleConfigNames } from '../config/throttle-configs.ts';
import { controllerErrorOf, coordinatorErrorOf, errors } from '../faults.ts';
import { checkGroup } from '../group-names.ts';
import { ask, askEach, type HandlerSteps, zip } from '../handler-steps.ts';
import { lookUp } from '../look-up.ts';
import { findDuplicates } from '../repeated-names.ts';
import { type Peer, service } from '../service.ts';
import { errorOfNamed } from '../topic-names.ts';

/** IncrementalAlterConfigs operation types. */
const SET = 0;
const DELETE = 1;
const APPEND = 2;
const SUBTRACT = 3;
/** Configs that support APPEND and SUBTRACT. */
const LISTS: readonly string[] = [
  'cleanup.policy',
  'log.cleanup.policy',
  'leader.replication.throttled.replicas',
  'follower.replication.throttled.replicas',
];
/** AlterConfigs does not reset these: the engine is fixed, and the protection changes only by name. */
const NEVER_RESET = ['callboard.engine', 'callboard.protected'];

interface Change {
  readonly resourceType: number;
  readonly resourceName: string;
  /** The new values, or the reason why the change is invalid. */
  readonly given: Result<readonly ConfigEntry[]>;
}
type ResponseEntry = ResponseOf<typeof alterConfigs>['responses'][number];

export const serveAlterConfigs = service(alterConfigs, function* ({ resources, validateOnly }, peer) {
  const changes = resources.map(({ resourceType, resourceName, configs }) => {
    const named = new Set(configs.map(({ name }) => name));
    const others = namesOf(resourceType).filter((name) => !named.has(name) && !NEVER_RESET.includes(name));
    const given = [...configs, ...others.map((name) => ({ name, value: null }))];
    return { resourceType, resourceName, given: checkOnce(configs) ?? checkValues(configs) ?? ok(given) };
  });
  return { responses: yield* alter(rejectDuplicates(changes), validateOnly, peer) };
});

export const serveIncrementalAlterConfigs = service(
  incrementalAlterConfigs,
  function* ({ resources, validateOnly }, peer) {
    const lists = yield* listsOf(resources, peer);
    const changes = resources.map(({ resourceType, resourceName, configs }): Change => {
      const given: ConfigEntry[] = [];
      let error = checkOnce(configs);
      for (const one of configs) {
        if (one.configOperation === DELETE && isNeverSet(resourceType, one.name)) continue;
        const value = valueGiven(one, lists.get(keyOf({ resourceType, resourceName })) ?? ok(() => ''));
        if (value.ok) given.push({ name: one.name, value: value.value });
        else error ??= value;
      }
      return { resourceType, resourceName, given: error ?? ok(given) };
    });
    return { responses: yield* alter(rejectDuplicates(changes), validateOnly, peer) };
  },
);

/** The configs that AlterConfigs resets when the request omits them. */
function namesOf(resourceType: number): readonly string[] {
  if (resourceType === resourceTypes.topic) return configNames;
  if (resourceType === resourceTypes.node) return [...nodeConfigNames, ...settingConfigNames, ...throttleConfigNames];
  return resourceType === resourceTypes.group ? groupConfigNames : [];
}

/**
 * Deleting a config that cannot be set is a no-op. MirrorMaker deletes every config that is at its default in the
 * source cluster, and an error would fail the whole change.
 */
const isNeverSet = (resourceType: number, name: string): boolean =>
  resourceType === resourceTypes.topic && !configNames.includes(name);

type Operation = IncrementalAlterConfigsRequest['resources'][number]['configs'][number];
type Failure = ReturnType<typeof failed>;

function checkOnce(configs: readonly { readonly name: string }[]): Failure | null {
  const isDuplicate = findDuplicates(configs.map(({ name }) => name)).size > 0;
  return isDuplicate ? failed('INVALID_REQUEST', 'duplicate config name in the request') : null;
}

function checkValues(configs: readonly ConfigEntry[]): Failure | null {
  const empty = configs.find(({ value }) => value === null);
  return empty === undefined ? null : failed('INVALID_REQUEST', `${empty.name} must not be null`);
}

type Resource = Pick<Change, 'resourceType' | 'resourceName'>;
const keyOf = ({ resourceType, resourceName }: Resource): string => `${resourceType} ${resourceName}`;

/** Rejects repeated resources, because the order of their changes would be undefined. */
function rejectDuplicates(changes: readonly Change[]): readonly Change[] {
  const duplicates = findDuplicates(changes.map(keyOf));
  const given = failed('INVALID_REQUEST', 'duplicate resource in the request');
  return changes.map((change) => (duplicates.has(keyOf(change)) ? { ...change, given } : change));
}

/** Looks up the current value of one of a resource's list configs. */
type List = Result<(name: string) => string>;

/** Loads the current values for APPEND and SUBTRACT operations. Unknown topics are omitted. */
function* listsOf(
  resources: IncrementalAlterConfigsRequest['resources'],
  peer: Peer,
): HandlerSteps<ReadonlyMap<string, List>> {
  const changed = ({ name, configOperation }: Operation): boolean =>
    LISTS.includes(name) && (configOperation === APPEND || configOperation === SUBTRACT);
  const requested = resources.filter(({ configs }) => configs.some(changed));
  const ofTopics = yield* listsOfTopics(requested.filter(({ resourceType }) => resourceType === resourceTypes.topic));
  const ofNode = requested.filter(({ resourceType }) => resourceType === resourceTypes.node);
  if (ofNode.length === 0) return new Map(ofTopics);
  const defaults = yield* askDefaults(peer.broker);
  return new Map([...ofTopics, ...ofNode.map((one) => [keyOf(one), listOfNode(one, defaults)] as const)]);
}

function* listsOfTopics(requested: readonly Resource[]): HandlerSteps<(readonly [string, List])[]> {
  const found = yield* lookUp(requested, ({ resourceName }) => resourceName);
  return found.flatMap(([one, topic]): (readonly [string, List])[] => {
    if (topic.ok) return [[keyOf(one), ok((name) => configValue(topic.value, name))]];
    // An unknown topic is reported by the alter step. Other failures must not be mistaken for an empty list.
    return topic.fault.code === 'UNKNOWN_TOPIC' ? [] : [[keyOf(one), topic]];
  });
}

function listOfNode({ resourceName }: Resource, defaults: Result<Defaults>): List {
  if (!defaults.ok) return defaults;
  return ok((name) => defaultValue(name, resourceName === '' ? 'all' : 'node', defaults.value));
}

/** Returns the config's value after the operation; null resets it to the default. */
function valueGiven({ name, configOperation, value }: Operation, list: List): Result<string | null> {
  if (configOperation === DELETE) return ok(null);
  if (value === null) return failed('INVALID_REQUEST', `${name} must not be null`);
  if (configOperation === SET) return ok(value);
  if (configOperation !== APPEND && configOperation !== SUBTRACT)
    return failed('INVALID_REQUEST', `${name}: unknown config operation ${configOperation}`);
  if (!LISTS.includes(name))
    return failed('INVALID_SETTING', `${name} is not a list, so APPEND and SUBTRACT do not apply`);
  const named = new Set(splitList(value));
  if (!list.ok) return list;
  const current = splitList(list.value(name));
  if (configOperation === APPEND) return ok([...new Set([...current, ...named])].join(','));
  return ok(current.filter((one) => !named.has(one)).join(','));
}

function* alter(changes: readonly Change[], validateOnly: boolean, peer: Peer): HandlerSteps<readonly ResponseEntry[]> {
  const planned = changes.map((change) => plan(change, peer));
  const valid = planned.filter((one): one is ValidChange => 'call' in one);
  const outcomes = yield* execute(valid, validateOnly);
  return zip(changes, planned).map(([change, one]) => {
    if (!('call' in one)) return one;
    const fault = outcomes.get(one);
    const code = fault === undefined ? errors.NONE : codeOf(one, fault);
    return response(change, code, fault?.message ?? null);
  });
}

const ALTERABLE: readonly number[] = Object.values(resourceTypes);

function plan(change: Change, { broker }: Peer): ValidChange | ResponseEntry {
  const { resourceType, resourceName, given } = change;
  const refused = ({ code, message }: Fault): ResponseEntry => response(change, controllerErrorOf(code), message);
  const invalid = (message: string): ResponseEntry => response(change, errors.INVALID_REQUEST, message);
  if (!ALTERABLE.includes(resourceType)) return invalid('resource type must be topic, group, broker or broker logger');
  if (!given.ok) return refused(given.fault);
  if (resourceType === resourceTypes.topic && resourceName === '')
    return invalid('topic name must not be empty; set topic defaults on the broker resource');
  if (resourceType === resourceTypes.topic) {
    const parsed = settingsOf(given.value);
    return parsed.ok ? { call: 'alterTopic', name: resourceName, ...parsed.value } : refused(parsed.fault);
  }
  if (resourceType === resourceTypes.logger) {
    const scope = scopeOf(resourceName, broker);
    const changes = scope.ok ? loggerChangesOf(given.value) : scope;
    return changes.ok ? { call: 'alterSettings', changes: changes.value } : refused(changes.fault);
  }
  if (resourceType === resourceTypes.node) {
    const scope = scopeOf(resourceName, broker);
    const isClusterWide = resourceName === '' || broker.topology === undefined;
    const altered = scope.ok ? defaultsChangeOf(given.value, scope.value, isClusterWide) : scope;
    if (!altered.ok) return refused(altered.fault);
    const settings = settingChangesOf(given.value, isClusterWide);
    if (!settings.ok) return refused(settings.fault);
    const throttle = throttleChangeOf(given.value, resourceName === '' ? undefined : Number(resourceName));
    return throttle.ok
      ? { call: 'alterDefaults', change: altered.value, settings: settings.value, throttle: throttle.value }
      : refused(throttle.fault);
  }
  const error = checkGroup(resourceName);
  if (error !== null) return invalid(error.message);
  const altered = groupChangeOf(given.value, broker.groupBounds);
  if (!altered.ok) return refused(altered.fault);
  const share = shareChangeOf(resourceName, given.value);
  if (!share.ok) return refused(share.fault);
  return { call: 'alterGroup', group: resourceName, change: altered.value, share: share.value };
}

/** A validated change, as an internal request. */
type ValidChange =
  | ({ readonly call: 'alterTopic'; readonly name: string } & ParsedSettings)
  | {
      readonly call: 'alterDefaults';
      readonly change: DefaultsChange;
      readonly settings: readonly SettingChange[];
      readonly throttle: MoveThrottle | null;
    }
  | { readonly call: 'alterSettings'; readonly changes: readonly SettingChange[] }
  | {
      readonly call: 'alterGroup';
      readonly group: string;
      readonly change: GroupSettingsChange;
      readonly share: RequestOf<'defineQueue'> | null;
    };

function codeOf(one: ValidChange, cause: Fault): number {
  if (cause.isProtected) return errors.POLICY_VIOLATION;
  if (one.call === 'alterGroup') return coordinatorErrorOf(cause.code);
  if (one.call === 'alterTopic') return errorOfNamed(cause, one.name);
  return cause.code === 'INVALID_SETTING' && one.call === 'alterDefaults'
    ? errors.INVALID_REQUEST
    : controllerErrorOf(cause.code);
}
const faultOf = (result: Result<unknown>): Fault | undefined => (result.ok ? undefined : result.fault);

function* execute(valid: readonly ValidChange[], validateOnly: boolean) {
  const outcomes = new Map<ValidChange, Fault | undefined>();
  const checked: ValidChange[] = [];
  for (const one of valid) {
    // Checked first, so that an invalid setting leaves the resource's other configs unchanged.
    const fault = one.call === 'alterDefaults' ? faultOf(yield* alterSettings(one.settings, true)) : undefined;
    if (fault === undefined) checked.push(one);
    else outcomes.set(one, fault);
  }
  for (const [one, result] of yield* askEach(checked, (one) => ({ ...one, validateOnly })))
    outcomes.set(one, faultOf(result.ok ? yield* finish(one, validateOnly) : result));
  return outcomes;
}

function* alterSettings(changes: readonly SettingChange[], validateOnly: boolean): HandlerSteps<Result<unknown>> {
  return changes.length === 0
    ? ok(null)
    : yield* ask<'alterSettings'>({ call: 'alterSettings', changes, validateOnly });
}

/** Applies the configs that are stored apart from the others of their resource. */
function* finish(one: ValidChange, validateOnly: boolean): HandlerSteps<Result<unknown>> {
  if (one.call === 'alterGroup' && one.share !== null) return yield* ask<'defineQueue'>({ ...one.share, validateOnly });
  if (one.call !== 'alterDefaults' || validateOnly) return ok(null);
  const stored = yield* alterSettings(one.settings, false);
  if (!stored.ok || one.throttle === null) return stored;
  return yield* ask<'changeCluster'>({ call: 'changeCluster', change: { kind: 'throttle', ...one.throttle } });
}

function response({ resourceType, resourceName }: Change, errorCode: number, errorMessage: string | null) {
  return { resourceType, resourceName, errorCode, errorMessage };
}
