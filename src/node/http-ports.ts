/** Opens a node's admin port, and that of RabbitMQ's management API. */

import type { AdminHost } from '../admin/broker.ts';
import { InSyncCheck } from '../admin/in-sync.ts';
import { type Admin, type NodeView, startAdmin } from '../admin/server.ts';
import { AdminServices } from '../admin/services.ts';
import { type ListenerStatus, openListeners } from '../model/listeners.ts';
import { tlsOf } from '../settings/auth.ts';
import { isClustered } from '../settings/cluster.ts';
import type { Settings } from '../settings/settings.ts';
import { proxyOf } from './security/transports.ts';

export interface HttpPorts extends Admin {
  readonly managementPort: number | undefined;
}

const RABBITMQ_PORTS = { amqp: 5672, management: 15_672 };

function managementPortOf(settings: Settings, listeners: readonly ListenerStatus[]): number {
  const port = settings['amqp.managementPort'];
  if (port !== 'auto') return port;
  const isUsual = openListeners(listeners).some(({ name, port }) => name === 'amqp' && port === RABBITMQ_PORTS.amqp);
  return isUsual && settings['admin.api'] ? RABBITMQ_PORTS.management : 0;
}

function inSyncCheckOf(host: AdminHost): (once: boolean) => Promise<string | null> {
  const check = new InSyncCheck(async () => {
    const { Broker } = await import('../admin/broker.ts');
    return new Broker(host).call({ call: 'describeCluster' });
  });
  return (once) => check.whyNot(once).catch((error: Error) => `the state of the replicas is unknown: ${error.message}`);
}

export async function openHttpPorts(
  host: AdminHost,
  view: NodeView,
  listeners: readonly ListenerStatus[],
): Promise<HttpPorts> {
  const { settings, logger } = host;
  const tls = tlsOf(settings, 'admin');
  const proxy = proxyOf(settings, 'admin');
  const warn = (reason: string): void => logger.warn({ reason }, 'the admin port could not accept');
  const proxies = proxy && new (await import('../../runtime/net/proxy.ts')).TrustedProxies(proxy, warn);
  const services = new AdminServices(host);
  const shared: Omit<Parameters<typeof startAdmin>[0], 'port'> = {
    behindProxy: proxies && ((server) => proxies.serve(server)),
    secure: tls && (await import('../../runtime/net/https.ts')).httpsServers(tls),
    host: settings['admin.host'],
    view: isClustered(settings) ? { ...view, outOfSync: inSyncCheckOf(host) } : view,
  };
  const admin = await startAdmin({ ...shared, port: settings['admin.port'], services, memory: settings.memory });
  const port = managementPortOf(settings, listeners);
  const setting = 'amqp.managementPort';
  let management: Admin | undefined;
  try {
    if (port !== 0) management = await startAdmin({ ...shared, port, setting, services: services.management() });
  } catch (error) {
    if (settings[setting] !== 'auto') {
      await admin.close();
      throw error;
    }
    logger.warn({ reason: (error as Error).message }, "starting without RabbitMQ's management API");
  }
  const close = async (): Promise<void> => void (await Promise.all([admin.close(), management?.close()]));
  return { ...admin, managementPort: management?.port, close };
}
