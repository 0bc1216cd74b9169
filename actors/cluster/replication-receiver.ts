/**
 * Hands the appends and acknowledgements in a batch from another node's replicator to their partitions. It has no state.
 * A message that it loses is repeated like one that the network has lost.
 * Kind `replication-receiver`, keyed by shard. Lives on: every shard. View: none.
 */
import type { Actor, Context } from '../../runtime/actor.ts';
import { replicaAddress } from '../partition/replication/contract.ts';
import { type Acknowledgements, type Appends, unpackAcknowledgements, unpackAppends } from './replication-batches.ts';

type Inbox = Appends | Acknowledgements;

export const makeReplicationReceiver = (context: Context<Inbox>): Actor<Inbox> => ({
  receive(batch, { node: peer }) {
    if (batch.type === 'acknowledgements') {
      unpackAcknowledgements(batch, peer, (partition, message) =>
        context.reply(replicaAddress(context.node, partition), message),
      );
      return;
    }
    // Waiting for a partition whose mailbox is full would hold up all the others.
    const isFree = unpackAppends(batch, peer, (partition, message) =>
      context.send(replicaAddress(context.node, partition), message),
    );
    if (isFree && batch.bytes !== undefined) context.peers?.recycle(batch.bytes);
  },
});
