/** Fills a broker with MQTT sessions, to measure their memory. */
import { Wire } from '../../support/mqtt-wire.ts';

/** Leaves offline sessions behind, each with ten filters of its own. */
export async function createSessions(port: number, first: number, end: number): Promise<void> {
  let next = first;
  const work = async (): Promise<void> => {
    while (next < end) {
      const clientId = `device-${next++}`;
      const subscriptions = Array.from({ length: 10 }, (_, index) => ({
        topic: `fleet/${clientId}/channel${index}`,
        qos: 1 as const,
      }));
      const wire = new Wire(port, 4);
      wire.send({ cmd: 'connect', clientId, clean: false }, { cmd: 'subscribe', messageId: 1, subscriptions });
      await wire.next('connack');
      if ((await wire.next('suback')).granted.some((code) => code !== 1))
        throw new Error(`${clientId} was refused a subscription`);
      // A reset leaves no TIME_WAIT entry, of which there would be more than there are ports.
      wire.socket.resetAndDestroy();
    }
  };
  await Promise.all(Array.from({ length: 200 }, work));
}
