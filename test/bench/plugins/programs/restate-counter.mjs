/** A durable counter for each key, as a virtual object of Restate. Arguments: the folder in which the SDK is installed, and a port. */
import { createServer } from 'node:http2';
import { createRequire } from 'node:module';

const [folder, port] = process.argv.slice(2);
const restate = createRequire(`${folder}/`)('@restatedev/restate-sdk');

const counter = restate.object({
  name: 'counter',
  handlers: {
    async add(context) {
      const count = 1 + ((await context.get('count')) ?? 0);
      context.set('count', count);
      return count;
    },
  },
});

createServer(restate.createEndpointHandler({ services: [counter] })).listen(Number(port), '127.0.0.1');
