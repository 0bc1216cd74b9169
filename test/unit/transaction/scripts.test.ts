/** Runs the transcripts of the transaction coordinator. */

import { type Outcome, Stage } from '../../support/transaction/stage.ts';
import { type Interpreter, testTranscripts } from '../../support/transcript.ts';

const ID = 'pay';

class Play {
  readonly #stage = new Stage();

  interpret([command = '', ...words]: readonly string[]): string {
    const said = this.#do(command, words);
    return [...(said === null ? [] : [said]), ...this.#print()].join('\n');
  }

  #do(command: string, words: readonly string[]): string | null {
    const [first = '', second = ''] = words;
    const stage = this.#stage;
    switch (command) {
      case 'open':
        return shown(stage.open(ID, first === '' ? undefined : who(first)));
      case 'join':
      case 'verify':
        return shown(
          stage.join(ID, who(first), {
            places: words
              .slice(1)
              .filter((word) => /^\d+$/.test(word))
              .map(Number),
            groups: words.slice(1).filter((word) => !/^\d+$/.test(word)),
            verify: command === 'verify',
          }),
        );
      case 'commit':
      case 'abort':
        return shown(stage.end(ID, who(first), command === 'commit', second === 'v1' ? 1 : 2));
      case 'log': {
        const [index, offset] = second.split(':').map(Number) as [number, number];
        return shown(stage.log(ID, who(first), { index, offset }));
      }
      case 'offsets-stored':
        stage.stored(ID);
        return null;
      case 'markers-written':
        stage.told(ID);
        return null;
      case 'pass':
        stage.pass(Number(first), second === '' ? undefined : Number(second));
        return null;
      case 'restart':
        stage.restart(first === 'snapshot');
        return null;
      case 'no-producers':
        stage.dry = true;
        return null;
      case 'producers':
        stage.dry = false;
        return null;
      case 'burn':
        return this.#burn(Number(first));
      default:
        throw new Error(`no command ${command}`);
    }
  }

  /** Repeats InitProducerId until the epoch is reached. */
  #burn(epoch: number): null {
    while ((this.#stage.all.get(ID)?.epoch ?? -1) < epoch) this.#stage.open(ID);
    return null;
  }

  #print(): string[] {
    const one = this.#stage.all.get(ID);
    if (one === undefined) return ['no such id'];
    const { producer, epoch, state, places, groups, effects, owed } = one;
    const parts = [...places.keys(), ...groups, ...(effects?.batches.map(([log]) => `batch-for-${log}`) ?? [])];
    const owes = owed ? `, owes ${owed.group} ${owed.offsets.map(([, ...place]) => place.join(':')).join(' ')}` : '';
    return [
      `${state}, producer ${producer} epoch ${epoch}${parts.length > 0 ? `, with ${parts.join(' ')}` : ''}${owes}`,
    ];
  }
}

const who = (text: string): { readonly producer: number; readonly epoch: number } => {
  const [producer = '', epoch = ''] = text.split('/');
  return { producer: Number(producer), epoch: Number(epoch) };
};

function shown(outcome: Outcome<unknown>): string {
  if ('fault' in outcome) return `refused ${outcome.fault.code}: ${outcome.fault.message}`;
  if ('wait' in outcome) return `waits for ${outcome.wait === 'ended' ? 'markers' : 'a producer id'}`;
  const { reply } = outcome;
  if (typeof reply === 'object' && reply !== null && 'producer' in reply && 'epoch' in reply)
    return `producer ${reply.producer} epoch ${reply.epoch}`;
  const { all, missing } = reply as { readonly all: boolean; readonly missing: readonly number[] };
  return all ? 'in the transaction' : `not in the transaction: ${missing.join(' ') || 'the group'}`;
}

testTranscripts('transactions', (): Interpreter => {
  const play = new Play();
  return (words) => play.interpret(words);
});
