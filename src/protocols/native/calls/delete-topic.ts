/** deleteTopic: deletes a topic and its records. */
import { define } from '../call.ts';
import { topic, topicName } from '../common-shapes.ts';
import { optional } from '../shape.ts';
import { undoId } from './undo.ts';

export const deleteTopic = define('deleteTopic', 8, { name: topicName, undo: optional(undoId) }, { topic });
