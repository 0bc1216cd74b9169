/** Maps each listener to its protocol. All but the native one load in the background, so that startup does not wait. */
import { nativeSessionFactory } from '../actors/listener/native.ts';
import type { LoadProtocol, ProtocolSetup } from '../actors/listener.ts';
import type { ListenerName } from './model/listeners.ts';

const lazy =
  (load: () => Promise<ProtocolSetup>): LoadProtocol =>
  (done) =>
    void load().then(done, done);

export function protocolLoaders(): Record<ListenerName, LoadProtocol> {
  return {
    native: (done) => done(nativeSessionFactory),
    native_ws: (done) => done(nativeSessionFactory),
    native_quic: (done) => done(nativeSessionFactory),
    kafka: lazy(async () => (await import('../actors/listener/kafka.ts')).kafkaSessionFactory),
    outside: lazy(async () => (await import('../actors/listener/kafka.ts')).outsideSessionFactory),
  };
}
