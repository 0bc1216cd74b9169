/** A node with accounts and RabbitMQ's management API. */
import { randomUUID } from 'node:crypto';
import type { ExecutionContext } from 'ava';
import type { NodeOptions } from '../../../src/node.ts';
import { freePorts } from '../../../src/testing/free-ports.ts';
import { basic } from '../http.ts';
import { open, startAmqpNode } from './harness.ts';

export const PASSWORD = 'a-test-password';
export const ALL = { configure: '.*', write: '.*', read: '.*' };

export async function managedNode(options: NodeOptions = {}) {
  const managementPort = await freePorts();
  const node = await startAmqpNode({
    'amqp.managementPort': managementPort,
    'auth.enabled': true,
    'admin.password': PASSWORD,
    ...options,
  });
  const url = `http://127.0.0.1:${managementPort}/api`;
  const as =
    (user: string, password = PASSWORD) =>
    async (route: string, body?: unknown) => {
      const [method = '', path] = route.split(' ');
      const response = await fetch(url + path, { method, headers: basic(user, password), body: JSON.stringify(body) });
      const text = await response.text();
      return { status: response.status, headers: response.headers, body: text === '' ? null : JSON.parse(text) };
    };
  const call = as('admin');
  /** Returns the body of a success. */
  const api = async (route: string, body?: unknown) => {
    const response = await call(route, body);
    if (response.status >= 300) throw new Error(`${route}: ${response.status} ${response.body?.reason}`);
    return response.body;
  };
  const login = (t: ExecutionContext, vhost: string, username = 'admin', password = PASSWORD) =>
    open(t, node.port, { vhost, username, password });
  const newHost = async (t: ExecutionContext, settings = {}) => {
    const vhost = randomUUID();
    await api(`PUT /vhosts/${vhost}`, settings);
    return { vhost, ...(await login(t, vhost)) };
  };
  // The first request loads the API, which blocks this thread. Other requests could miss their header deadline meanwhile.
  await api('GET /whoami');
  return { node, url, as, call, api, login, newHost, server: `127.0.0.1:${node.native.port}` };
}
