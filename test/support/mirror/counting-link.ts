/** A link to a site's Kafka port that counts the bytes which the site sends, and that can be cut. */
import type { Socket } from 'node:net';
import type { NodeOptions } from '../../../src/node.ts';
import { GatedProxy } from '../kafka/gated-proxy.ts';
import { site } from './support.ts';

class CountingLink extends GatedProxy {
  bytes = 0;

  protected override dial(client: Socket): Socket {
    return super.dial(client).on('data', (chunk) => {
      this.bytes += chunk.length;
    });
  }
}

export async function linkedSite(options: NodeOptions = {}) {
  const link = new CountingLink();
  const port = await link.listen();
  const started = await site({ 'kafka.advertised': `127.0.0.1:${port}`, ...options });
  link.to = started.kafkaPort;
  return { ...started, link, from: [`127.0.0.1:${port}`], stop: () => started.stop().finally(() => link.close()) };
}
