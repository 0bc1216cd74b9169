/** The AMQP part of `npm run test:clients:all`: pika, Celery and RabbitMQ's Java client. */
import { execFile } from 'node:child_process';
import { mkdirSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { once, run } from '../../bench/kafka/tools.ts';
import { pythonWith } from './clients.ts';
import { deploy } from './deployment.ts';
import type { Run } from './stage.ts';

export const AMQP_CLIENTS = ['pika', 'celery', 'amqp-java'];

const PYTHON_PACKAGES = ['pika==1.5.2', 'celery==5.7.0'];
const JARS = ['com.rabbitmq:amqp-client:5.25.0', 'org.slf4j:slf4j-api:1.7.36'];

function install(name: string, tools: string, say: (text: string) => void): [string, ...string[]] {
  if (name !== 'amqp-java')
    return [
      pythonWith(tools, 'amqp-python', PYTHON_PACKAGES, say),
      join(import.meta.dirname, `python/amqp_${name}.py`),
    ];
  mkdirSync(tools, { recursive: true });
  once(tools, name, say, (target) => {
    for (const jar of JARS)
      run('mvn', ['-q', 'dependency:copy', `-Dartifact=${jar}`, `-DoutputDirectory=${target}`], { cwd: target });
  });
  return ['java', '-cp', join(tools, name, '*'), join(import.meta.dirname, 'java/AmqpCheck.java')];
}

/** @throws at the first failure. */
export async function checkAmqpClient(name: string, { nodes, tools, say }: Run): Promise<void> {
  const [program, ...args] = install(name, tools, say);
  const deployment = await deploy(nodes);
  try {
    await promisify(execFile)(program, [...args, String(deployment.ports('amqp.port').at(-1))], { timeout: 300_000 });
  } finally {
    await deployment.stop();
  }
}
