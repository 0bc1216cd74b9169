/** EndTxn: commits or aborts a transaction. */
import { call } from '../codec/call.ts';
import { boolean, int16, int32, int64, or, since, string } from '../codec/schema.ts';

export const endTxn = call({
  key: 26,
  name: 'EndTxn',
  versions: [0, 5],
  flexible: 3,
  request: {
    transactionalId: string,
    producerId: int64,
    producerEpoch: int16,
    committed: boolean,
  },
  response: {
    throttleTimeMs: or(int32, 0),
    errorCode: int16,
    producerId: since(5, int64, -1),
    producerEpoch: since(5, int16, -1),
  },
});
