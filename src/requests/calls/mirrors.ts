/** The calls that manage mirrors, and that the mirror of another cluster makes. */
import { KIB } from '../../model/limits.ts';
import { isDryRun, MIRROR_ACTIONS, optionsWithoutSecrets } from '../../model/mirror/spec.ts';
import type { BatchSummary, StateCut, TopicFacts } from '../../model/mirror/state.ts';
import { byAction, destructiveCall, internalCall } from '../call.ts';
import { onCluster } from '../needs.ts';
import { anyString, oneOf, optional, text } from '../shapes/shape.ts';

/** The progress of an action that is taking effect, and can no longer be abandoned. */
export const COMMITTING = 'storing the change';

type SourceQuestion =
  | { action: 'topics'; names: readonly string[] }
  /** Makes the due messages of these topics wait for a few seconds, so that their logs stand still for a promotion. */
  | { action: 'defer'; names: readonly string[] }
  /** `version` is that of the definitions which the mirror has. */
  | { action: 'cut'; version: string }
  | { action: 'read'; log: number; offset: number }
  /** Describes the batch at `offset` in the partition with the index `log`, of the one topic in `names`. */
  | { action: 'batch'; names: readonly string[]; log: number; offset: number };

export const mirrorCalls = {
  /** An action that outlasts its request is continued with `wait`, and is abandoned if no request waits for it. */
  mirror: destructiveCall({
    kind: 104,
    effect: byAction({
      list: 'read',
      status: 'read',
      verify: 'read',
      wait: 'read',
      create: 'change',
      alter: 'change',
      pause: 'change',
      resume: 'destroy',
      promote: 'change',
      reverse: 'destroy',
      delete: 'destroy',
    }),
    needsMetadata: true,
    needs: (r) => onCluster(r.action === 'list' || r.action === 'status' ? 'describe' : 'alter')(),
    isDryRun: (r) => isDryRun(r.action, r.options),
    // The options may hold the source's credentials.
    audited: (r) => ({
      subject: ['mirror', r.name],
      redacted: { options: optionsWithoutSecrets(r.action, r.options) },
    }),
    // After a failure, the client begins the whole action again if that is safe.
    retry: 'never',
    request: {
      action: oneOf(...MIRROR_ACTIONS),
      /** Empty for `list`. */
      name: text(0, 255),
      /** The action's `MirrorOptions` as JSON. */
      options: text(2, 256 * KIB),
      /** For `wait`: the id of the action's run, from the previous reply. */
      job: optional(text(1, 64)),
    },
    reply: {
      /** The action's `MirrorResults` as JSON, once it has finished. */
      result: optional(anyString),
      /** Until then: what it is waiting for, and the job to ask for. */
      progress: optional(anyString),
      job: optional(anyString),
    },
  }),
  /** The state logs hold messages of every topic, so they are treated like a backup. */
  mirrorSource: internalCall<
    SourceQuestion,
    { topics: readonly TopicFacts[]; cut?: StateCut; batch?: BatchSummary; bytes?: Uint8Array }
  >({
    effect: (r) => (r.action === 'defer' ? 'change' : 'read'),
    needs: (r) => (r.action === 'topics' ? [] : onCluster('alter')()),
    visible: (r, may) => ({ ...r, topics: r.topics.filter(({ name }) => may('topic', name, 'describeConfigs')) }),
    audit: false,
    fetches: null,
  }),
};
