/** The network traffic for a message with one receiver does not grow on 30 nodes or 16 shards. */
import { testCrossings } from '../../simulation/message-cost.ts';

testCrossings(3, 1);
testCrossings(9, 4);
for (const nodes of [3, 9]) testCrossings(nodes, 16);
for (const shards of [1, 4, 16]) testCrossings(30, shards);
