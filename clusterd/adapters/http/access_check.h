// AccessCheck: whether a client may read, by his certificate and his password.
#pragma once

#include <array>
#include <chrono>
#include <deque>
#include <map>
#include <string>

#include "clusterd/model/web_access.h"

struct MHD_Connection;

namespace clusterd {

enum class Access {
  granted,
  no_certificate,  // none, or none that the CA vouches for
  no_password,     // browsers try without one first
  wrong_password,
  later,  // too many wrong ones of late: nobody new is looked at now
};

// A password that is wrong costs as much time as one that is right (bcrypt: a tenth of a second and
// more), and everybody is served by one thread: guessing may take a fifth of it. Who has proved
// himself once is known from then on, and waits for no guesser. Addresses that have recently sent a
// wrong password share one pause and all others share a second one, so that a guesser does not
// delay the first login from another address.
class AccessCheck {
 public:
  // `access` outlives this.
  explicit AccessCheck(const WebAccess& access);

  [[nodiscard]] Access of(MHD_Connection* connection);
  // Checks the password of a client at the address `source`. Returns granted, wrong_password, or
  // later if the password was not checked because of a pause.
  [[nodiscard]] Access check_password(const std::string& user, const std::string& password,
                                      const std::string& source);

 private:
  using Clock = std::chrono::steady_clock;
  using Digest = std::array<unsigned char, 32>;
  struct Suspect {
    std::string source;
    Clock::time_point until;
  };

  const WebAccess& access_;
  Digest salt_{};
  std::map<std::string, Digest> known_;  // what each user proved himself with, unreadable
  std::deque<Suspect> suspects_;  // the latest addresses that sent a wrong password
  Clock::time_point next_of_suspects_;
  Clock::time_point next_of_others_;
};

}  // namespace clusterd
