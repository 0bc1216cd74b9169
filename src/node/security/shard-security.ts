/** A shard's security hooks. Decisions use the shard's own metadata; everything slow goes to the main thread. */
import type { ConnectionSecurity, SaslInput } from '../../../actors/requests/security.ts';
import { brokerDateNow } from '../../../runtime/platform/broker-now.ts';
import { CallChannel } from '../../../runtime/threads/call-channel.ts';
import { AUTH_NAMESPACE, Policy } from '../../core/access/policy.ts';
import type { AuditEvent, Credentials, Origin, Principal } from '../../model/access/access.ts';
import { SASL_MECHANISMS } from '../../model/access/access.ts';
import { failed, ok, type Result } from '../../model/faults.ts';
import type { PartitionId, TopicId } from '../../model/ids.ts';
import { LOGINS_WAITING_MAX } from '../../model/limits.ts';
import type { ShardMetadata } from '../../model/metadata/shared-metadata.ts';
import { auditEventOf } from '../../requests/audit-event.ts';
import type { AccessRequest } from '../../requests/calls/access.ts';
import { checkMechanism, keepsAuditLog, policyOptionsOf } from '../../settings/auth.ts';
import type { LiveSettings } from '../../settings/live.ts';
import { identify } from './identify.ts';

const LOAD_POLL_MS = 5;
const LOAD_MS_MAX = 10_000;
/** Less than a command waits for its connection, so that it can show the reason. */
const JOIN_MS_MAX = 3_000;

type LoginCall =
  | { readonly type: 'authenticate'; readonly credentials: Credentials; readonly origin: Origin }
  | { readonly type: 'sasl'; readonly input: SaslInput; readonly origin: Origin };

export type SecurityCall =
  /** `version` is that of the shard's policy, once it has one. */
  | (LoginCall & { readonly version?: number })
  | { readonly type: 'execute'; readonly request: AccessRequest; readonly caller: Principal & Origin }
  | { readonly type: 'audit'; readonly principal: Principal; readonly event: AuditEvent };

/**
 * Per shard, with room for the calls that need no hash. Audit events are exempt, because they must not be dropped and
 * complete at once.
 */
const PENDING_CALLS_MAX = 1.25 * LOGINS_WAITING_MAX;

export function shardSecurity(live: LiveSettings, metadata: ShardMetadata, channelName: string): ConnectionSecurity {
  const settings = live.current;
  const options = policyOptionsOf(settings);
  const audits = keepsAuditLog(settings);
  let parsed = new Policy(options);
  let channel: CallChannel<SecurityCall> | undefined;

  const policy = (): Policy => {
    const version = metadata.documents.version(AUTH_NAMESPACE);
    if (version === parsed.version) return parsed;
    const changes = metadata.documents.changesSince(AUTH_NAMESPACE, parsed.version);
    parsed =
      changes === null
        ? new Policy(options, version, metadata.documents.list(AUTH_NAMESPACE))
        : new Policy(options, version, changes.written, { policy: parsed, deleted: changes.deleted });
    return parsed;
  };
  const whenLoaded = (done: () => void, leftMs = LOAD_MS_MAX): void => {
    if (metadata.loaded || leftMs <= 0) done();
    else setTimeout(whenLoaded, LOAD_POLL_MS, done, leftMs - LOAD_POLL_MS).unref();
  };
  const call = <T>(message: SecurityCall, done: (result: Result<T>) => void): void => {
    channel ??= new CallChannel(channelName);
    const respond = (result: Result<T>): void => whenLoaded(() => done(result));
    if (channel.pendingCalls < PENDING_CALLS_MAX || message.type === 'audit') channel.call(message, respond);
    else respond(failed('OVERLOADED', 'too many logins are in progress'));
  };

  /** A node without metadata may never get any, as when its cluster has no majority. */
  const logIn = <T>(message: LoginCall, done: (result: Result<T>) => void): void =>
    whenLoaded(
      () => {
        if (metadata.loaded) call({ version: metadata.documents.version(AUTH_NAMESPACE), ...message }, done);
        else if (!metadata.clustered) call(message, done);
        else
          done(failed('UNAVAILABLE', 'the node has not joined its cluster, so it knows no accounts; ask another node'));
      },
      metadata.clustered ? JOIN_MS_MAX : 0,
    );

  const audit = (principal: Principal, event: AuditEvent): void => {
    if (audits) call({ type: 'audit', principal, event }, () => {});
  };
  const topicName = (topic: TopicId): string | TopicId => metadata.storedTopic(topic)?.name ?? topic;
  const partitionName = (partition: PartitionId): string => {
    const topic = metadata.heirOf(partition);
    return topic ? `${topic.name}/${topic.partitions.indexOf(partition)}` : String(partition);
  };

  return {
    enabled: options.enabled,
    audits,
    get autoCreatesTopics() {
      return live.current['topics.autoCreate'];
    },
    get version() {
      return metadata.documents.version(AUTH_NAMESPACE);
    },
    get policy() {
      return metadata.loaded ? policy() : null;
    },
    whenLoaded,
    topic: (topic) => metadata.topic(topic),
    mechanisms: (origin) => SASL_MECHANISMS.filter((mechanism) => checkMechanism(settings, mechanism, origin) === null),
    identify: (origin) => identify(settings, origin),
    authorize: (principal, action, resource, implied) => policy().authorize(principal, action, resource, implied),
    allowance: (principal) => policy().allowance(principal),
    revoked: (principal) => policy().revoked(principal),
    authenticate(credentials, origin, done) {
      const anonymous = options.enabled ? null : identify(settings, origin);
      if (anonymous === null) return logIn({ type: 'authenticate', credentials, origin }, done);
      const fault = policy().revoked(anonymous);
      done(fault === null ? ok(anonymous) : { ok: false, fault });
    },
    sasl: (input, origin, done) => logIn({ type: 'sasl', input, origin }, done),
    execute: (request, caller, done) => call({ type: 'execute', request, caller }, done),
    audit,
    auditCall: (principal, request, reply) =>
      audit(principal, auditEventOf(request, reply, { topicName, partitionName, now: brokerDateNow() })),
  };
}
