/** A node with accounts for Kafka clients, which lasts as long as the importing test file. */
import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import test from 'ava';
import { issue } from '../../../runtime/net/certificates.ts';
import { secureNode, tokenFor } from '../secure-node.ts';

export const run = promisify(execFile);
export const secure = await secureNode();
await secure.addUser('app', 'write topic orders', 'read topic orders', 'read group');
await secure.admin.admin().createTopic('orders');
export const broker = `localhost:${secure.kafkaTlsPort}`;
export const identity = issue('app', secure.authority);
export const token = await tokenFor('app');

test.after.always(() => secure.stop());
