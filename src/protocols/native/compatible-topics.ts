/**
 * Version 1 clients reject a response with a cleanup policy that they do not know. A topic with the policy `none` is
 * therefore reported with equivalent settings: `delete` with unlimited retention. Likewise, the remote engine is
 * reported as a tiered local one, with `remoteEngine` set.
 */
import type { Topic } from '../../model/topics/topic.ts';
import type { Reply } from '../../requests/request.ts';

/** Also leaves out the recorded users, which only an administrator may see, and the start offsets of mappings. */
function compatible(stored: Topic): Topic {
  const {
    createdBy: _,
    claimed: __,
    mappedBy: ___,
    mappedFrom: ____,
    grownAt: _grownAt,
    shortened: _shortened,
    hiddenBefore: _hiddenBefore,
    origin: _origin,
    ...topic
  } = stored;
  if (topic.settings.engine === 'remote')
    return compatible({ ...topic, remoteEngine: true, settings: { ...topic.settings, engine: 'local', tiered: true } });
  if (topic.settings.cleanup !== 'none') return topic;
  return { ...topic, settings: { ...topic.settings, cleanup: 'delete', retentionMs: -1, retentionBytes: -1 } };
}

export function withCompatibleTopics(reply: Reply): Reply {
  if (reply.call === 'topics') return { ...reply, topics: reply.topics.map(compatible) };
  if (reply.call === 'resolve')
    return {
      ...reply,
      topics: reply.topics.map((entry) => ('topic' in entry ? { topic: compatible(entry.topic) } : entry)),
    };
  return 'topic' in reply ? { ...reply, topic: compatible(reply.topic) } : reply;
}
