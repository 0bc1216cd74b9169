/** Base class for simulated workloads that use the Kafka protocol. Responses are written to the trace. */
import { KafkaClient } from './kafka-client.ts';
import { CALL_MS_MAX, Workload, type WorkloadContext } from './workload.ts';

/** Timeout for transactional requests. */
export const RESPONSE_MS_MAX = 2 * CALL_MS_MAX;

export abstract class KafkaWorkload extends Workload {
  /** Creates another connection without closing existing ones. */
  protected readonly connect: () => KafkaClient;
  protected kafka: KafkaClient;

  constructor(name: string, context: WorkloadContext) {
    super(name, context);
    const { world, heard } = context;
    this.connect = () => new KafkaClient({ clock: world.clock, network: () => world.internet.host(name), heard });
    this.kafka = this.connect();
  }

  protected readonly ask: KafkaClient['ask'] = (call, version, request, msMax, done) =>
    this.kafka.ask(call, version, request, msMax, (response) => {
      this.trace(`${this.name}: ${call.name} ${JSON.stringify(response)}`);
      done(response);
    });
}
