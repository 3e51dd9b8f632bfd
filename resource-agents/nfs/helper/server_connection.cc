#include "resource-agents/nfs/helper/server_connection.h"

#include <fmt/core.h>
#include <netdb.h>
#include <sys/random.h>
#include <sys/socket.h>

#include <algorithm>
#include <cerrno>
#include <chrono>
#include <initializer_list>
#include <string>
#include <thread>
#include <utility>

#include "clusterd/os/file.h"

namespace clusterd::nfs {
namespace {

using Kind = ReleaseResult::Kind;

constexpr rpcprog_t kNfsProgram = 100003;
constexpr rpcvers_t kNfsVersion = 4;
constexpr rpcproc_t kCompound = 1;

constexpr std::uint32_t kExchangeId = 42;
constexpr std::uint32_t kCreateSession = 43;
constexpr std::uint32_t kDestroySession = 44;
constexpr std::uint32_t kSequence = 53;
constexpr std::uint32_t kDestroyClientId = 57;
constexpr std::uint32_t kReclaimComplete = 58;

constexpr timeval kTimeout{std::chrono::ceil<std::chrono::seconds>(kReplyTimeout).count(), 0};
constexpr Duration kRetryDelay{50};

struct NfsError {
  std::uint32_t status;
  const char* name;
  bool is_transient;
};

// From 15.1. A server delays while it executes a request of the old client. The client id is stale,
// or its sequence is wrong, if another node releases the same owner at the same time.
constexpr std::array<NfsError, 11> kNfsErrors{{{1, "NFS4ERR_PERM", false},
                                               {13, "NFS4ERR_ACCESS", false},
                                               {22, "NFS4ERR_INVAL", false},
                                               {28, "NFS4ERR_NOSPC", true},
                                               {10006, "NFS4ERR_SERVERFAULT", true},
                                               {10008, "NFS4ERR_DELAY", true},
                                               {10017, "NFS4ERR_CLID_INUSE", false},
                                               {10021, "NFS4ERR_MINOR_VERS_MISMATCH", false},
                                               {10022, "NFS4ERR_STALE_CLIENTID", true},
                                               {10063, "NFS4ERR_SEQ_MISORDERED", true},
                                               {10082, "NFS4ERR_WRONG_CRED", false}}};

bool put_words(XDR* xdr, std::initializer_list<std::uint32_t> words) {
  return std::ranges::all_of(words,
                             [xdr](std::uint32_t word) { return xdr_uint32_t(xdr, &word) != 0; });
}

// channel_attrs4: no padding, the sizes of a request, a reply and a cached reply, the number of
// operations, one slot, and no RDMA.
bool put_channel(XDR* xdr) {
  return put_words(xdr, {0, 8192, 8192, 1024, 8, 1, 0});
}

// libtirpc calls this with the std::function that clnt_call() was given.
bool_t run_coder(XDR* xdr, void* coder) {
  return (*static_cast<std::function<bool(XDR*)>*>(coder))(xdr) ? TRUE : FALSE;
}

}  // namespace

void ServerConnection::CloseClient::operator()(CLIENT* client) const {
  if (client->cl_auth != nullptr) auth_destroy(client->cl_auth);
  clnt_destroy(client);
}

ServerConnection::ServerConnection(ReleaseRequest request, Descriptor socket, CLIENT* client)
    : request_(std::move(request)), socket_(std::move(socket)), client_(client) {}

Result<ServerConnection> ServerConnection::open(const ReleaseRequest& request) {
  addrinfo hints{};
  hints.ai_flags = AI_NUMERICHOST | AI_NUMERICSERV;
  hints.ai_socktype = SOCK_STREAM;
  addrinfo* found = nullptr;
  const std::string port = std::to_string(request.port);
  if (::getaddrinfo(request.server.c_str(), port.c_str(), &hints, &found) != 0) {
    return Error{"the server is not an IP address"};
  }
  const std::unique_ptr<addrinfo, decltype(&::freeaddrinfo)> address(found, &::freeaddrinfo);
  Descriptor socket(::socket(address->ai_family, SOCK_STREAM | SOCK_CLOEXEC, 0));
  if (!socket || ::bindresvport_sa(socket.get(), nullptr) != 0) {
    return system_error("cannot open a privileged port", errno);
  }
  if (::setsockopt(socket.get(), SOL_SOCKET, SO_SNDTIMEO, &kTimeout, sizeof kTimeout) != 0 ||
      ::connect(socket.get(), address->ai_addr, address->ai_addrlen) != 0) {
    return system_error("cannot connect", errno == EINPROGRESS ? ETIMEDOUT : errno);
  }
  const netbuf peer{address->ai_addrlen, address->ai_addrlen, address->ai_addr};
  CLIENT* client = ::clnt_vc_create(socket.get(), &peer, kNfsProgram, kNfsVersion, 0, 0);
  if (client == nullptr) return Error{::clnt_spcreateerror("cannot connect")};
  ServerConnection connection(request, std::move(socket), client);
  // A server compares these credentials with those of the kernel's client, which manages its lease
  // as user 0 and group 0, without supplementary groups.
  std::string machine = "clusterd";
  client->cl_auth = ::authunix_create(machine.data(), 0, 0, 0, nullptr);
  if (client->cl_auth == nullptr) return Error{"cannot create the credentials"};
  return Result<ServerConnection>(std::move(connection));
}

std::optional<ServerConnection::Failure> ServerConnection::call(std::uint32_t operation,
                                                                const Coder& arguments,
                                                                const Coder& result,
                                                                std::uint32_t count) {
  Coder encode = [&](XDR* xdr) {  // the tag is empty
    return put_words(xdr, {0, request_.minor_version, count, operation}) && arguments(xdr);
  };
  std::uint32_t status = 0;
  Coder decode = [&](XDR* xdr) {  // libtirpc skips the rest of the reply
    const auto expect = [xdr](std::uint32_t expected) {
      std::uint32_t word = 0;
      return xdr_uint32_t(xdr, &word) != 0 && word == expected;
    };
    if (xdr_uint32_t(xdr, &status) == 0) return false;
    return status != 0 || (expect(0) && expect(count) && expect(operation) && expect(0) &&
                           (!result || result(xdr)));
  };
  const auto coder = reinterpret_cast<xdrproc_t>(&run_coder);
  const clnt_stat sent =
      clnt_call(client_.get(), kCompound, coder, &encode, coder, &decode, kTimeout);
  if (sent != RPC_SUCCESS) {
    return Failure{{sent == RPC_AUTHERROR ? Kind::refused : Kind::unknown, ::clnt_sperrno(sent)}};
  }
  if (status == 0) return std::nullopt;
  const auto* error = std::ranges::find(kNfsErrors, status, &NfsError::status);
  if (error == kNfsErrors.end()) return Failure{{Kind::refused, fmt::format("status {}", status)}};
  return Failure{{error->is_transient ? Kind::unknown : Kind::refused, error->name},
                 error->is_transient};
}

// 18.35
std::optional<ServerConnection::Failure> ServerConnection::exchange_id() {
  // SUPP_MOVED_REFER and BIND_PRINC_STATEID. Like Linux, this asks for no role in pNFS, because
  // nfs-ganesha finds a client by its owner and that role.
  constexpr std::uint32_t kFlags = 0x101;
  std::uint64_t verifier = 0;
  if (::getrandom(&verifier, sizeof verifier, 0) != sizeof verifier) {
    return Failure{{Kind::unknown, system_error("cannot draw a verifier", errno).message}};
  }
  return call(
      kExchangeId,
      [&](XDR* xdr) {  // no state protection, and no implementation id
        const auto size = static_cast<std::uint32_t>(request_.owner.size());
        return xdr_uint64_t(xdr, &verifier) != 0 && put_words(xdr, {size}) &&
               xdr_opaque(xdr, request_.owner.data(), size) != 0 && put_words(xdr, {kFlags, 0, 0});
      },
      [&](XDR* xdr) {
        return xdr_uint64_t(xdr, &client_id_) != 0 && xdr_uint32_t(xdr, &sequence_) != 0;
      });
}

// 18.36. This confirms the new client, and only then does the server discard the old one.
std::optional<ServerConnection::Failure> ServerConnection::create_session() {
  constexpr std::uint32_t kCallbackProgram = 0x40000000;  // unused, as there is no back channel
  return call(
      kCreateSession,
      [&](XDR* xdr) {
        return xdr_uint64_t(xdr, &client_id_) != 0 && put_words(xdr, {sequence_, 0}) &&
               put_channel(xdr) && put_channel(xdr) &&
               put_words(xdr, {kCallbackProgram, 1, AUTH_NONE});
      },
      [&](XDR* xdr) { return xdr_opaque(xdr, session_.data(), sizeof session_) != 0; });
}

ReleaseResult ServerConnection::replace_client() {
  const auto deadline = std::chrono::steady_clock::now() + kReplyTimeout;
  while (true) {
    std::optional<Failure> failure = exchange_id();
    if (!failure) failure = create_session();
    if (!failure) return {Kind::released};
    if (!failure->is_transient || std::chrono::steady_clock::now() > deadline) {
      return failure->result;
    }
    std::this_thread::sleep_for(kRetryDelay);
  }
}

void ServerConnection::remove_client() {
  const Coder session = [&](XDR* xdr) {
    return xdr_opaque(xdr, session_.data(), sizeof session_) != 0;
  };
  // A server that has restarted would wait for this owner during its whole grace period (18.51).
  // SEQUENCE has the first request of slot 0, and RECLAIM_COMPLETE is for all file systems.
  const Coder reclaim_nothing = [&](XDR* xdr) {
    return session(xdr) && put_words(xdr, {1, 0, 0, FALSE, kReclaimComplete, FALSE});
  };
  call(kSequence, reclaim_nothing, {}, 2);
  call(kDestroySession, session);
  call(kDestroyClientId, [&](XDR* xdr) { return xdr_uint64_t(xdr, &client_id_) != 0; });
}

}  // namespace clusterd::nfs
