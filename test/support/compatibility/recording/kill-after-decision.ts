/** Preloaded in a node: kills it when the logged commit of the last message is durable, before any of its batches is sent. */
import { TransactionMarkers } from '../../../../actors/transactions/markers.ts';
import { KEY, MESSAGES } from '../logged-commit.ts';

const LAST_REPORT = `${KEY} ${MESSAGES} ${MESSAGES}`;

const { begin } = TransactionMarkers.prototype;
TransactionMarkers.prototype.begin = function (transaction, ...rest) {
  if (transaction.effects?.batches.some(([, bytes]) => Buffer.from(bytes).includes(LAST_REPORT)))
    process.kill(process.pid, 'SIGKILL');
  else begin.call(this, transaction, ...rest);
};
