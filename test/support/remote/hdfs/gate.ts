/** Proxies in front of a real HDFS, which can hold uploads halfway and make a name node hang. */
import { type IncomingMessage, type ServerResponse, request as send } from 'node:http';
import type { ExecutionContext } from 'ava';
import { serveHttp } from '../../http-servers.ts';

export async function startGate(t: ExecutionContext, nameNodes: readonly string[]) {
  /** The path of each upload that is held, and the function that sends its second half. */
  const held = new Map<string, () => void>();
  const hanging = new Set<number>();
  let holdsFromBytes = Infinity;
  let dataNode = '';

  async function forward(host: string, request: IncomingMessage, response: ServerResponse): Promise<void> {
    const { url = '', method, headers } = request;
    const body = await request.toArray().then(Buffer.concat, () => null);
    if (body === null) return;
    const onward = send(`http://${host}${url}`, { method, headers, agent: false }, (reply) => {
      if (reply.statusCode === 307) {
        const location = new URL(reply.headers.location as string);
        dataNode = location.host;
        reply.headers.location = dataGate.url + location.pathname + location.search;
      }
      reply.on('error', () => response.destroy()).pipe(response.writeHead(reply.statusCode as number, reply.headers));
    });
    onward.on('error', () => response.destroy());
    response.on('close', () => onward.destroy());
    if (body.length < holdsFromBytes) return void onward.end(body);
    onward.write(body.subarray(0, body.length >> 1));
    held.set(url.replace(/^\/webhdfs\/v1|\?.*/g, ''), () => onward.end(body.subarray(body.length >> 1)));
  }

  const dataGate = await serveHttp(t, (request, response) => forward(dataNode, request, response));
  const gates = await Promise.all(
    nameNodes.map((host, index) =>
      serveHttp(t, (request, response) => hanging.has(index) || forward(host, request, response)),
    ),
  );
  return {
    url: `webhdfs://${gates.map(({ host }) => host)}`,
    /** The indexes of the name nodes that accept requests and never respond. */
    hanging,
    held: () => [...held.keys()],
    hold(fromBytes: number): void {
      holdsFromBytes = fromBytes;
    },
    release(): void {
      holdsFromBytes = Infinity;
      for (const finish of held.values()) finish();
      held.clear();
    },
  };
}
