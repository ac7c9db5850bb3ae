import { Evermind } from '@evermind-sh/sdk';

for await (const leader of new Evermind().observeLeader('scheduler')) {
  console.log(`leader: ${leader?.value ?? 'none'}`);
}
