/** Where the clients of the one-node simulation find their node. */
export { NATIVE_PORT as PORT } from '../../src/testing/simulation/node.ts';

export const HOST = 'node';
export const KAFKA_PORT = 9092;
