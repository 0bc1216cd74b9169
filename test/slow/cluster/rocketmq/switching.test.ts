/** RocketMQ's Java clients on three nodes. The scenarios are in test/support/rocketmq/java/Switching.java. */
import { homedir } from 'node:os';
import { join } from 'node:path';
import { needs } from '../../../support/optional.ts';
import { javaCommand, runIsolated } from '../../../support/rocketmq/install.ts';

needs('linux', 'java')(
  'a group switches between push, lite pull, POP and gRPC in every order, without a skip or a repeat',
  (t) => {
    t.timeout(900_000);
    const tools = join(homedir(), '.cache', 'callboard-bench');
    // The gRPC client comes first, because mqadmin's libraries have other classes with the names of its stubs.
    const command = javaCommand('rocketmq-grpc', tools, 'Switching', 'rocketmq-5');
    const script = join(import.meta.dirname, '../../../support/rocketmq/switching.ts');
    t.true(runIsolated(script, command));
  },
);
