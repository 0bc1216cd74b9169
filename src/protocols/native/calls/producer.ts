/** producer: a new producer id, for idempotent batches. */
import type { ProducerEpoch } from '../../../model/ids.ts';
import { define } from '../call.ts';
import { integer, natural } from '../shape.ts';

export const producer = define('producer', 10, {}, { producerId: natural(), epoch: integer<ProducerEpoch>(0, 32_767) });
