/** Clients that connect, send one message and leave. */
import {
  READINGS,
  visitByAmqp,
  visitByKafka,
  visitNatively,
  visitWithNewSession,
  visitWithOldSession,
} from '../../../support/short-connections.ts';
import { type CallboardSpec, type Case, MOSQUITTO, PASSWORD, type Ports, type Workload } from '../workload.ts';

const ADMIN = { user: 'admin', password: PASSWORD };

/** Each case has its own server, so that its warm-up does not undo the compiler's work for another. */
const callboard = (hasAccounts = false): CallboardSpec => ({
  settings: { 'auth.enabled': hasAccounts },
  prepare: async (server) => (await server.connect()).admin().createTopic(READINGS),
});

type Visit = (ports: Ports, index: number, loop: number) => Promise<void>;

/** The limit on calls keeps closed sockets from using up the local ports. */
const visits = (server: Case['server'], visit: Visit): Case => ({
  server,
  start: async ({ ports }) => ({
    loops: 20,
    callsPerRoundMax: 20_000,
    run: (index, loop) => visit(ports, index, loop),
  }),
});

const newSession: Visit = ({ mqtt }, index) => visitWithNewSession(mqtt, `sensor-${index}`);
const oldSession: Visit = ({ mqtt }, _, loop) => visitWithOldSession(mqtt, `sleeper-${loop}`);

export const workload: Workload = {
  about: 'clients that connect, send one message and leave',
  cases: {
    'MQTT, new session': visits(callboard(), newSession),
    'MQTT, new session, Mosquitto': visits(MOSQUITTO, newSession),
    'MQTT, resumed session with a will': visits(callboard(), oldSession),
    'MQTT, resumed session with a will, Mosquitto': visits(MOSQUITTO, oldSession),
    'MQTT, password': visits(callboard(true), ({ mqtt }, index) => visitWithNewSession(mqtt, `sensor-${index}`, ADMIN)),
    'AMQP, no login': visits(callboard(), ({ amqp }) => visitByAmqp(amqp)),
    'AMQP, password': visits(callboard(true), ({ amqp }) => visitByAmqp(amqp, ADMIN)),
    'Kafka, no login': visits(callboard(), ({ kafka }) => visitByKafka(kafka)),
    'native, no login': visits(callboard(), ({ native }) => visitNatively(native)),
    'native, password': visits(callboard(true), ({ native }) => visitNatively(native, ADMIN)),
  },
  ratios: [
    { of: 'MQTT, new session', against: 'MQTT, new session, Mosquitto', target: 5 },
    { of: 'MQTT, resumed session with a will', against: 'MQTT, resumed session with a will, Mosquitto', target: 5 },
    { of: 'MQTT, password', against: 'MQTT, new session' },
    { of: 'AMQP, password', against: 'AMQP, no login' },
    { of: 'native, password', against: 'native, no login' },
  ],
};
