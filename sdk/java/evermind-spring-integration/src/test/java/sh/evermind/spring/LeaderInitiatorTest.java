package sh.evermind.spring;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.LinkedBlockingQueue;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.springframework.integration.leader.AbstractCandidate;
import org.springframework.integration.leader.Context;
import org.springframework.integration.support.leader.LockRegistryLeaderInitiator;
import sh.evermind.Evermind;
import sh.evermind.HeldLock;
import sh.evermind.junit.DevCluster;

/** Spring's own leader election on top of Evermind. */
class LeaderInitiatorTest extends RegistryFixture {
  private final List<Member> members = new ArrayList<>();

  @AfterEach
  void stopMembers() {
    members.forEach(member -> member.initiator.stop());
  }

  @Test
  void theFollowerLeadsOnceTheLeaderStops() throws Exception {
    Member first = new Member(registry);
    HeldLock firstTerm = first.granted.take();
    Member second = new Member(rival);
    await(() -> client.get(key).orElseThrow().waiting() > 0);
    assertTrue(first.isLeader());
    assertFalse(second.isLeader());

    first.initiator.stop();
    first.revoked.take();
    assertTrue(second.granted.take().fencingToken() > firstTerm.fencingToken());
    second.initiator.stop();
    await(this::isFree);
  }

  @Test
  void theFollowerLeadsOnceTheLeaderYields() throws Exception {
    Member first = new Member(registry);
    first.granted.take();
    Member second = new Member(rival);
    // The pause after a yield: it keeps the first member from winning again.
    first.initiator.setBusyWaitMillis(HOUR.toMillis());
    first.initiator.getContext().yield();
    first.revoked.take();
    second.granted.take();
    assertFalse(first.isLeader());
  }

  @Test
  void aLeaderThatLosesItsLockIsRevokedAndCanLeadAgain() throws Exception {
    Member member = new Member(new EvermindLockRegistry(client, SHORT));
    HeldLock term = member.granted.take();
    client.release(key, term.uuid());
    member.revoked.take();
    assertTrue(member.granted.take().fencingToken() > term.fencingToken());
  }

  @Test
  void theFollowerLeadsOnceTheLeaseOfAnUnreachableLeaderExpires(DevCluster cluster)
      throws Exception {
    try (var link = new Link(cluster.endpoints().get(0));
        Evermind remote = cluster.builder().endpoints(link.endpoint()).timeout(SHORT).build()) {
      Member first = new Member(new EvermindLockRegistry(remote, SHORT));
      HeldLock term = first.granted.take();
      Member second = new Member(rival);
      link.cut();
      second.granted.take();
      assertFalse(term.isHeld());
      first.revoked.take();
      assertEquals(List.of(), List.copyOf(first.granted));
      first.initiator.stop();
    }
  }

  /** A candidate with a running initiator, which records its terms. */
  private final class Member extends AbstractCandidate {
    final BlockingQueue<HeldLock> granted = new LinkedBlockingQueue<>();
    final BlockingQueue<Context> revoked = new LinkedBlockingQueue<>();
    final LockRegistryLeaderInitiator initiator;
    private final EvermindLockRegistry locks;

    Member(EvermindLockRegistry locks) {
      super(null, key);
      this.locks = locks;
      initiator = new LockRegistryLeaderInitiator(locks, this);
      initiator.setApplicationEventPublisher(event -> {});
      initiator.setHeartBeatMillis(200);
      members.add(this);
      initiator.start();
    }

    @Override
    public void onGranted(Context context) {
      granted.add(locks.heldLock(key));
    }

    @Override
    public void onRevoked(Context context) {
      revoked.add(context);
    }

    boolean isLeader() {
      return initiator.getContext().isLeader();
    }
  }
}
