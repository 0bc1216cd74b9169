/** The declarations that the API reference leaves out. */

/** The instances of all other classes come from a function or a method. */
export const CONSTRUCTED_BY_PROGRAMS = ['BusinessId', 'CallboardError'];
/** These are exported for other parts of the package. */
export const INTERNAL = [
  'node.runNode',
  'node.RunOptions',
  'client.CallboardError.from',
  'client.Client.operate',
  'client.Consumer.stageOffsets',
];
/** The pages on the native protocol and on the settings describe these. */
export const DESCRIBED_ELSEWHERE = ['Request', 'Reply', 'ReplyOf', 'Settings', 'GivenSettings'];
