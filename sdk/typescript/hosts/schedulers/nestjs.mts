import { Inject, Injectable, Module } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { Cron, ScheduleModule } from '@nestjs/schedule';

import { Evermind, type HeldLock, RunOnce } from '@evermind-sh/sdk';

import { SCHEDULE, job } from './job.mts';

@Injectable()
class Jobs {
  constructor(@Inject(Evermind) private readonly evermind: Evermind) {}

  @Cron(SCHEDULE, { threshold: 5_000 })
  @RunOnce('first', { minHold: 6_000 })
  first({ key }: HeldLock): void {
    job(key);
  }

  @RunOnce('second', { minHold: 6_000 })
  @Cron(SCHEDULE, { threshold: 5_000 })
  async second(): Promise<void> {
    job('second');
  }

  @Cron(SCHEDULE, { threshold: 5_000 })
  control(): void {
    job('control');
  }
}

@Module({
  imports: [ScheduleModule.forRoot()],
  providers: [Jobs, { provide: Evermind, useFactory: () => new Evermind() }],
})
class App {}

await NestFactory.createApplicationContext(App);
console.log('ready');
