/** Parses the numbers on the command lines of this folder. */
import { InvalidArgumentError } from 'commander';

export const upTo =
  (max: number) =>
  (text: string): number => {
    if (!(Number(text) > 0 && Number(text) <= max))
      throw new InvalidArgumentError(`Expected a number above 0, up to ${max}.`);
    return Number(text);
  };
