// Jobs of NestJS and node-cron that must not count as successes.
import { Inject, Injectable, Module } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { Cron, ScheduleModule } from '@nestjs/schedule';
import cron from 'node-cron';
import { type Observable, defer, lastValueFrom, of } from 'rxjs';

import { Evermind, RunOnce, runCoordinator } from '@evermind-sh/sdk';

const EVERY_SECOND = '* * * * * *';
const evermind = new Evermind();

class CommitFailed extends Error {}

/** Commits after the method, as a transaction's decorator does, and fails. */
function Transactional(_: object, __: string, descriptor: PropertyDescriptor): void {
  const method = descriptor.value as () => unknown;
  descriptor.value = async function (this: object): Promise<void> {
    await method.call(this);
    throw new CommitFailed('the commit has failed');
  };
}

async function takeInnerLock(): Promise<void> {
  await evermind.withLock('inner', { wait: 0 }, () => undefined);
}

@Injectable()
class Jobs {
  constructor(@Inject(Evermind) private readonly evermind: Evermind) {}

  @Cron(EVERY_SECOND)
  @RunOnce('nest/observable', { minHold: 0 })
  observable(): Observable<number> {
    return defer(() => of(1));
  }

  @Cron(EVERY_SECOND)
  @RunOnce('nest/awaited', { minHold: 0 })
  awaited(): Promise<number> {
    return lastValueFrom(of(1));
  }

  @Cron(EVERY_SECOND)
  @RunOnce('nest/transaction', { minHold: 0 })
  @Transactional
  transaction(): void {}

  @Cron(EVERY_SECOND)
  @RunOnce('nest/inner', { minHold: 0 })
  inner(): Promise<void> {
    return takeInnerLock();
  }
}

@Module({
  imports: [ScheduleModule.forRoot()],
  providers: [Jobs, { provide: Evermind, useValue: evermind }],
})
class App {}

await evermind.acquire({ key: 'inner', lease: 600_000 });
await NestFactory.createApplicationContext(App);

cron.setRunCoordinator(runCoordinator(evermind, cron));
cron.schedule(EVERY_SECOND, takeInnerLock, { name: 'cron/inner', distributed: true });
cron.schedule(EVERY_SECOND, async function* () {}, { name: 'cron/generator', distributed: true });
