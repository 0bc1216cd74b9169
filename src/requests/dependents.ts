/** Requests for what depends on a topic, queue or group, and for the impact that a change of topics would have. */

import type { Dependents, SUBJECT_KINDS } from '../model/dependents.ts';
import type { TopicId } from '../model/ids.ts';
import type { Impact } from '../model/impact.ts';
import type { SettingChange } from '../model/live-settings.ts';
import type { TopicSettings } from '../model/topic.ts';

export const PREVIEWED_TOPICS_MAX = 1_000;

export interface DependentsRequest {
  readonly call: 'dependents';
  readonly of: (typeof SUBJECT_KINDS)[number];
  readonly name: string;
  /** For a topic that does not exist, asks what would consume a new topic of this name. */
  readonly mayBeAbsent?: boolean;
  /** With `mayBeAbsent`: the id that the topic had, to add the groups and queues whose positions were deleted with it. */
  readonly formerId?: TopicId;
}

/** Each preview changes nothing, needs the rights of its change, and is refused if the change would be. */
export type PreviewRequest =
  /** `unchecked` also counts topics that cannot be deleted on their own, such as an app's topic for MQTT. */
  | { readonly call: 'previewDeleteTopics'; readonly names: readonly string[]; readonly unchecked?: boolean }
  | {
      readonly call: 'previewAlterTopic';
      readonly name: string;
      readonly partitions?: number;
      readonly settings: Partial<TopicSettings>;
      readonly byDefault?: readonly (keyof TopicSettings)[];
    }
  | { readonly call: 'previewAlterSettings'; readonly changes: readonly SettingChange[] };

export type DependentsReply = { readonly call: 'dependents' } & Dependents;

export type PreviewReply =
  | { readonly call: 'previewDeleteTopics'; readonly impact: Impact }
  | { readonly call: 'previewAlterTopic'; readonly impact: Impact }
  | { readonly call: 'previewAlterSettings'; readonly impact: Impact };
