/** What the parts of one plugin's keyed actors share in its process. */
import type { actorTopicsOf } from '../../model/components/keyed-actors.ts';
import type { ConsumerTools } from '../worker/consumer.ts';
import type { KeyedBehavior } from './api.ts';

export interface KeyedTools extends ConsumerTools {
  readonly name: string;
  readonly behavior: KeyedBehavior<unknown, unknown>;
  readonly version: number;
  readonly topics: ReturnType<typeof actorTopicsOf>;
}
