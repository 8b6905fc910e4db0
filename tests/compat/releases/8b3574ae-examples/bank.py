import sys

from eraft.objects import Member, Replicated, read, write

PEERS = {1: "127.0.0.1:7001", 2: "127.0.0.1:7002", 3: "127.0.0.1:7003"}


class Bank(Replicated):
    @write
    def deposit(self, account: str, amount: int) -> int:
        balance = self.balance(account) + amount
        if balance < 0:
            raise ValueError(f"{account} lacks {-balance}")
        self.state[account] = balance
        return balance

    @write
    def transfer(self, payer: str, payee: str, amount: int) -> None:
        self.deposit(payee, amount)
        self.deposit(payer, -amount)

    @read
    def balance(self, account: str) -> int:
        return int(self.state.get(account, 0))


node_id = int(sys.argv[1])
with Member(node_id, PEERS, f"./n{node_id}", classes=[Bank]) as member:
    bank = Bank(member, "main")
    member.ready()
    bank.deposit("ann", 10)
    try:
        bank.transfer("ann", "bob", 25)
    except ValueError as error:
        print(error)
    print("bob has", bank.balance("bob"), flush=True)
    member.stopped()
