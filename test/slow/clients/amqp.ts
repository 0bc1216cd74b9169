/** The AMQP part of `npm run test:clients:all`: pika, Celery with Flower, RabbitMQ's Java client, Spring AMQP, NestJS and definitions. */
import { execFile } from 'node:child_process';
import { mkdirSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { freePorts } from '../../../src/testing/free-ports.ts';
import { once, run } from '../../bench/kafka/tools.ts';
import { pythonWith } from './clients.ts';
import { deploy } from './deployment.ts';
import { compareWithRabbitmq } from './rabbitmq-comparison.ts';
import { checkDefinitions } from './rabbitmq-definitions.ts';
import type { Run } from './stage.ts';

type Command = [program: string, ...args: string[]];
type Install = (run: Run) => Command;

const PYTHON_PACKAGES = ['pika==1.5.2', 'celery==5.7.0', 'flower==2.2.0'];
const JAVA_CLIENT = ['com.rabbitmq:amqp-client:5.25.0', 'org.slf4j:slf4j-api:1.7.36'];
const SPRING = [
  'org.springframework.amqp:spring-rabbit:3.2.5',
  'org.springframework.amqp:spring-amqp:3.2.5',
  'org.springframework.retry:spring-retry:2.0.11',
  ...['aop', 'beans', 'context', 'core', 'expression', 'jcl', 'messaging', 'tx'].map(
    (name) => `org.springframework:spring-${name}:6.2.6`,
  ),
  ...['commons', 'observation'].map((name) => `io.micrometer:micrometer-${name}:1.14.6`),
  ...JAVA_CLIENT,
];
const NEST = [
  ...['common', 'core', 'microservices'].map((name) => `@nestjs/${name}@12.6.3`),
  'amqplib@2.4.4',
  'amqp-connection-manager@5.0.1',
  'reflect-metadata@0.2.2',
  'rxjs@7.8.2',
];

const here = (path: string): string => join(import.meta.dirname, path);

const python =
  (file: string): Install =>
  ({ tools, say }) => [pythonWith(tools, 'amqp-python-flower', PYTHON_PACKAGES, say), here(file)];

const java =
  (name: string, jars: readonly string[], file: string): Install =>
  ({ tools, say }) => {
    once(tools, name, say, (target) => {
      for (const jar of jars)
        run('mvn', ['-q', 'dependency:copy', `-Dartifact=${jar}`, `-DoutputDirectory=${target}`], { cwd: target });
    });
    return ['java', '-XX:TieredStopAtLevel=1', '-XX:+UseSerialGC', '-cp', join(tools, name, '*'), here(file)];
  };

const nest: Install = ({ tools, say }) => {
  once(tools, 'amqp-nestjs', say, (target) => run('npm', ['install', '--silent', '--prefix', target, ...NEST]));
  return [process.execPath, here('javascript/amqp-nestjs.mjs'), join(tools, 'amqp-nestjs')];
};

const CLIENTS: Readonly<Record<string, Install>> = {
  pika: python('python/amqp_pika.py'),
  celery: python('python/amqp_celery.py'),
  'amqp-java': java('amqp-java', JAVA_CLIENT, 'java/AmqpCheck.java'),
  'spring-amqp': java('amqp-spring', SPRING, 'java/SpringAmqpCheck.java'),
  nestjs: nest,
};

export const AMQP_CLIENTS = [...Object.keys(CLIENTS), 'rabbitmq-definitions', 'rabbitmq-comparison'];

/**
 * A program gets the ports of the last and the first node, so that its producers and consumers can use different ones.
 * @throws at the first failure.
 */
export async function checkAmqpClient(name: string, options: Run): Promise<void> {
  mkdirSync(options.tools, { recursive: true });
  if (name === 'rabbitmq-definitions') return checkDefinitions(options);
  if (name === 'rabbitmq-comparison') return compareWithRabbitmq(options);
  const [program, ...args] = (CLIENTS[name] as Install)(options);
  const managementPort = await freePorts(options.nodes);
  const env = { ...process.env, MANAGEMENT_PORT: `${managementPort}`, FREE_PORT: `${await freePorts()}` };
  const deployment = await deploy(options.nodes, (node) => ({ 'amqp.managementPort': managementPort + node - 1 }));
  const ports = deployment.ports('amqp.port');
  try {
    await promisify(execFile)(program, [...args, `${ports.at(-1)}`, `${ports[0]}`], { env, timeout: 300_000 });
  } finally {
    await deployment.stop();
  }
}
